// MQTT 3.1.1 workloads, on a standalone server.

package main

import (
	"context"
	"fmt"

	mqtt "github.com/eclipse/paho.mqtt.golang"
)

const (
	concurrentDevices = 8
	mqttVersion311    = 4
	disconnectMillis  = 1000
)

// startMQTT returns the address for devices.
func (t *trial) startMQTT() (string, error) {
	address, err := freeAddress()
	if err != nil {
		return "", err
	}
	_, err = t.startStore(fmt.Sprintf("mqtt { listen: %q }", address))
	return address, err
}

func (t *trial) await(token mqtt.Token) error {
	select {
	case <-token.Done():
		return token.Error()
	case <-t.ctx.Done():
		return fmt.Errorf("%w: an MQTT packet has no response", context.Cause(t.ctx))
	}
}

// newDevice returns a client that is not connected yet. Its connection ends with the server.
func newDevice(address, id string, isPersistent bool) mqtt.Client {
	options := mqtt.NewClientOptions().
		AddBroker("tcp://" + address).
		SetProtocolVersion(mqttVersion311).
		SetClientID(id).
		SetCleanSession(!isPersistent).
		SetAutoReconnect(false)
	return mqtt.NewClient(options)
}

func (t *trial) subscribeDevice(device mqtt.Client, filter string, qos byte, handler mqtt.MessageHandler) error {
	token := device.Subscribe(filter, qos, handler)
	if err := t.await(token); err != nil {
		return err
	}
	return expect("the granted QoS", token.(*mqtt.SubscribeToken).Result()[filter], qos)
}

// In telemetry, each device waits for its publish to complete, and one persistent session receives them all.
type telemetry struct {
	qos        byte
	isRetained bool
	volume     volume
}

func (w telemetry) run(t *trial) error {
	const topicsPerDevice = 100
	address, err := t.startMQTT()
	if err != nil {
		return err
	}
	var received tally
	reader := newDevice(address, "reader", true)
	if err := t.await(reader.Connect()); err != nil {
		return err
	}
	record := func(_ mqtt.Client, message mqtt.Message) { received.add(message.Payload()) }
	if err := t.subscribeDevice(reader, "site/#", w.qos, record); err != nil {
		return err
	}
	devices := make([]mqtt.Client, concurrentDevices)
	for number := range devices {
		devices[number] = newDevice(address, fmt.Sprint("d", number), false)
		if err := t.await(devices[number].Connect()); err != nil {
			return err
		}
	}
	each := t.count(w.volume) / len(devices)
	publish := func(device int) error {
		return repeat(each, func(number int) error {
			topic := fmt.Sprintf("site/%d/%d", device, number%topicsPerDevice)
			return t.await(devices[device].Publish(topic, w.qos, w.isRetained, t.payloads.at(number)))
		})
	}
	return t.measure(each*len(devices), func() error {
		if err := concurrently(len(devices), publish); err != nil {
			return err
		}
		return t.awaitDeliveries(&received, each*len(devices))
	})
}

// An operation of storedSessions connects, subscribes and leaves. Each session is created, and later resumed.
func storedSessions(t *trial) error {
	const (
		sessionsPerWorker = 60
		visitsPerWorker   = 2 * sessionsPerWorker
	)
	address, err := t.startMQTT()
	if err != nil {
		return err
	}
	visit := func(worker, number int) error {
		session := number % sessionsPerWorker
		device := newDevice(address, fmt.Sprintf("d%d-%d", worker, session), true)
		token := device.Connect()
		if err := t.await(token); err != nil {
			return err
		}
		defer device.Disconnect(disconnectMillis)
		isPresent := token.(*mqtt.ConnectToken).SessionPresent()
		if err := expect("session present", isPresent, number >= sessionsPerWorker); err != nil {
			return err
		}
		return t.subscribeDevice(device, fmt.Sprintf("commands/%d/%d", worker, session), 1, nil)
	}
	return t.measure(concurrentDevices*visitsPerWorker, func() error {
		return concurrently(concurrentDevices, func(worker int) error {
			return repeat(visitsPerWorker, func(number int) error { return visit(worker, number) })
		})
	})
}
