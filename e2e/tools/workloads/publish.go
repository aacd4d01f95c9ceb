// Workloads that write to a stream.

package main

import (
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// In asyncPublishes, one client keeps a window of messages in flight.
type asyncPublishes struct {
	stream      jetstream.StreamConfig
	isEncrypted bool
	options     func(number int) []jetstream.PublishOpt
}

func messageID(number int) []jetstream.PublishOpt {
	return []jetstream.PublishOpt{jetstream.WithMsgID(fmt.Sprint("order-", number))}
}

func (w asyncPublishes) run(t *trial) error {
	const subjects = 1000
	if w.isEncrypted {
		t.storeOptions += "\n" + `cipher: aes, key: "0123456789abcdef0123456789abcdef"`
	}
	leader, err := t.startStream(w.stream)
	if err != nil {
		return err
	}
	messages := t.countPerReplica(volume{messages: 90_000, mib: 150})
	return t.measure(messages, func() error { return t.fill(leader.js, messages, subjects, w.options) })
}

// In syncPublishes, each client waits for every acknowledgement.
type syncPublishes struct {
	clients  int
	messages int
	// With default settings, only Weir fsyncs before it acknowledges.
	hasDefaults bool
}

func (w syncPublishes) run(t *trial) error {
	if w.hasDefaults {
		t.storeOptions = ""
	}
	leader, err := t.startStream(jetstream.StreamConfig{})
	if err != nil {
		return err
	}
	clients, err := t.connectManyJetStream(w.clients, leader.server)
	if err != nil {
		return err
	}
	each := t.count(volume{messages: w.messages, mib: 50}) / w.clients
	err = t.measure(each*w.clients, func() error {
		return concurrently(w.clients, func(client int) error {
			return repeat(each, func(number int) error {
				_, err := clients[client].Publish(t.ctx, "s.a", t.payloads.at(number))
				return err
			})
		})
	})
	if err != nil {
		return err
	}
	return t.expectStored(leader.js, streamName, each*w.clients)
}

// An operation of atomicBatches is one message.
func atomicBatches(t *trial) error {
	const batchSize = 10
	leader, err := t.startStream(jetstream.StreamConfig{AllowAtomicPublish: true})
	if err != nil {
		return err
	}
	publish := func(number int) error {
		position := number%batchSize + 1
		message := nats.NewMsg("s.a")
		message.Data = t.payloads.at(number)
		message.Header.Set("Nats-Batch-Id", fmt.Sprint("b", number/batchSize))
		message.Header.Set("Nats-Batch-Sequence", strconv.Itoa(position))
		if position < batchSize {
			return leader.js.Conn().PublishMsg(message)
		}
		message.Header.Set("Nats-Batch-Commit", "1")
		ack, err := leader.js.PublishMsg(t.ctx, message)
		if err != nil {
			return err
		}
		return expect("the last sequence of a batch", int(ack.Sequence), number+1)
	}
	batches := t.countPerReplica(volume{messages: 4500, mib: 45}) / batchSize
	return t.measure(batches*batchSize, func() error { return repeat(batches*batchSize, publish) })
}

// copyStream publishes to a stream that another one mirrors or sources, until that one has every message.
func copyStream(config jetstream.StreamConfig) scenario {
	const (
		subjects = 100
		// Each request costs the servers CPU.
		infoInterval = 20 * time.Millisecond
	)
	return func(t *trial) error {
		leader, err := t.startStream(jetstream.StreamConfig{})
		if err != nil {
			return err
		}
		config.Name = "COPY"
		config.Replicas = t.replicas
		follower, err := leader.js.CreateStream(t.ctx, config)
		if err != nil {
			return err
		}
		isComplete := func() error {
			time.Sleep(infoInterval)
			info, err := follower.Info(t.ctx)
			if err != nil {
				return err
			}
			return expect("copied messages", int(info.State.Msgs), t.filled)
		}
		publishAndCopy := func(messages int) error {
			if err := t.fill(leader.js, messages, subjects, nil); err != nil {
				return err
			}
			return t.until(isComplete)
		}
		// nats-server attaches the copy to its origin some time after it confirms it. That wait belongs to the set-up.
		if err := publishAndCopy(1); err != nil {
			return err
		}
		messages := t.countPerReplica(volume{messages: 60_000, mib: 120})
		return t.measure(messages, func() error { return publishAndCopy(messages) })
	}
}
