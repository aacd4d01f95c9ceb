// Workloads in which one Core NATS publisher sends as fast as its subscribers receive.

package main

import (
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	flowSubjects = 100
	// It is outside the subjects that are counted.
	probeSubject = "out0"
	// How long the publisher sleeps while its window is full.
	windowPause   = 100 * time.Microsecond
	flowWindowMin = 2
)

// The most that is under way to each subscriber, so that none becomes a slow consumer.
var flowWindow = volume{messages: 8192, mib: 4}

// An endpoint is where clients connect, and how.
type endpoint struct {
	url     string
	options []nats.Option
}

type flow struct {
	volume      volume
	subscribers int
	// If it is set, the subscribers share the messages.
	queue  string
	header nats.Header
}

// onOneServer runs the flow on a server with no configuration.
func (f flow) onOneServer(t *trial) error {
	server, err := t.startServer("")
	if err != nil {
		return err
	}
	return f.run(t, endpoint{url: server.address}, endpoint{url: server.address})
}

func (f flow) run(t *trial, from, to endpoint) error {
	publisher, err := t.connect(from.url, from.options...)
	if err != nil {
		return err
	}
	var received tally
	if err := f.subscribe(t, to, publisher, &received); err != nil {
		return err
	}
	copies := f.subscribers
	if f.queue != "" {
		copies = 1
	}
	messages := t.count(f.volume)
	window := max(flowWindowMin, flowWindow.count(t.payloads.size()))
	return t.measure(messages, func() error {
		for number := range messages {
			for int(received.messages.Load()) < (number-window)*copies && t.ctx.Err() == nil {
				time.Sleep(windowPause)
			}
			subject := "out.a." + strconv.Itoa(number%flowSubjects)
			if err := publisher.PublishMsg(&nats.Msg{Subject: subject, Header: f.header, Data: t.payloads.at(number)}); err != nil {
				return err
			}
		}
		return t.awaitDeliveries(&received, messages*copies)
	})
}

// subscribe returns once the publisher's server knows of the subscribers.
func (f flow) subscribe(t *trial, at endpoint, publisher *nats.Conn, received *tally) error {
	subscribers, err := t.connectMany(f.subscribers, at.url, at.options...)
	if err != nil {
		return err
	}
	var isProbed atomic.Bool
	for _, subscriber := range subscribers {
		subscription, err := subscriber.QueueSubscribe("out.>", f.queue, func(message *nats.Msg) { received.add(message.Data) })
		if err != nil {
			return err
		}
		_, err = subscriber.Subscribe(probeSubject, func(*nats.Msg) { isProbed.Store(true) })
		if err := errors.Join(err, subscription.SetPendingLimits(-1, -1), subscriber.Flush()); err != nil {
			return err
		}
	}
	return t.until(func() error {
		if isProbed.Load() {
			return nil
		}
		return errors.Join(errors.New("no probe has arrived"), publisher.Publish(probeSubject, nil))
	})
}

func withHeaders(t *trial) error {
	header := nats.Header{"Trace": {"00-4bf92f3577b34da6-01"}, "Type": {"order"}}
	return flow{volume: volume{messages: 400_000, mib: 600}, subscribers: 1, header: header}.onOneServer(t)
}

func fanOut(t *trial) error {
	return flow{volume: volume{messages: 50_000, mib: 60}, subscribers: 20}.onOneServer(t)
}

func queueGroup(t *trial) error {
	return flow{volume: volume{messages: 400_000, mib: 500}, subscribers: 8, queue: "q"}.onOneServer(t)
}

func largestMessages(t *trial) error {
	t.payloads = payloads{make([]byte, payloadBytesMax)}
	return flow{volume: volume{messages: 500, mib: 500}, subscribers: 2}.onOneServer(t)
}

func overTLS(t *trial) error {
	server, trust, err := t.startTLSServer("")
	if err != nil {
		return err
	}
	secure := endpoint{url: server.address, options: []nats.Option{trust}}
	return flow{volume: volume{messages: 400_000, mib: 300}, subscribers: 1}.run(t, secure, secure)
}

func acrossAccounts(t *trial) error {
	server, err := t.startServer(`accounts {
		A { users: [{user: a, password: p}], exports: [{stream: ">"}] }
		B { users: [{user: b, password: p}], imports: [{stream: {account: A, subject: ">"}}] }
	}`)
	if err != nil {
		return err
	}
	as := func(user string) endpoint {
		return endpoint{url: server.address, options: []nats.Option{nats.UserInfo(user, "p")}}
	}
	return flow{volume: volume{messages: 400_000, mib: 600}, subscribers: 1}.run(t, as("a"), as("b"))
}

func overWebSocket(isCompressed bool, amount volume) scenario {
	return func(t *trial) error {
		address, err := freeAddress()
		if err != nil {
			return err
		}
		config := fmt.Sprintf("websocket { listen: %q, no_tls: true, compression: %t }", address, isCompressed)
		if _, err := t.startServer(config); err != nil {
			return err
		}
		socket := endpoint{url: "ws://" + address, options: []nats.Option{nats.Compression(isCompressed)}}
		return flow{volume: amount, subscribers: 1}.run(t, socket, socket)
	}
}

// A link configures two servers, given an address for each. The second connects to the first.
type link func(first, second string) [2]string

func route(first, second string) [2]string {
	return [2]string{
		fmt.Sprintf(`cluster { name: c, listen: %q }`, first),
		fmt.Sprintf(`cluster { name: c, listen: %q, routes: ["nats://%s"] }`, second, first),
	}
}

func gateway(first, second string) [2]string {
	return [2]string{
		fmt.Sprintf(`gateway { name: a, listen: %q }`, first),
		fmt.Sprintf(`gateway { name: b, listen: %q, gateways: [{name: a, url: "nats://%s"}] }`, second, first),
	}
}

func leafnode(options string) link {
	return func(hub, _ string) [2]string {
		return [2]string{
			fmt.Sprintf("leafnodes { listen: %q\n%s }", hub, options),
			fmt.Sprintf("leafnodes { remotes: [{ url: \"nats://%s\"\n%s }] }", hub, options),
		}
	}
}

func overLink(configure link) scenario {
	return func(t *trial) error {
		addresses, err := freeAddresses(2)
		if err != nil {
			return err
		}
		var ends [2]endpoint
		for end, config := range configure(addresses[0], addresses[1]) {
			server, err := t.startServer(config)
			if err != nil {
				return err
			}
			ends[end].url = server.address
		}
		return flow{volume: volume{messages: 400_000, mib: 300}, subscribers: 1}.run(t, ends[0], ends[1])
	}
}
