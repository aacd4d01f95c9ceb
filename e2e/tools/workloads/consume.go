// Workloads with pull consumers.

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

var pullWindow = volume{messages: 200, mib: 2}

// createConsumer returns once the consumer responds to pulls. nats-server may confirm a replicated consumer before that,
// and the client repeats a lost pull only after 30 s.
func (t *trial) createConsumer(js jetstream.JetStream, config jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	// It gets an error status in response, and takes no message.
	const malformedPull = "{"
	// It is short, because the wait for a lost pull can be part of a measured duration.
	const pullTimeout = 25 * time.Millisecond
	consumer, err := js.CreateConsumer(t.ctx, streamName, config)
	if err != nil {
		return nil, err
	}
	subject := fmt.Sprintf("$JS.API.CONSUMER.MSG.NEXT.%s.%s", streamName, config.Durable)
	return consumer, t.insist(pullTimeout, func(ctx context.Context) error {
		_, err := js.Conn().RequestWithContext(ctx, subject, []byte(malformedPull))
		return err
	})
}

// startWorker acknowledges and counts a consumer's messages until the trial ends.
func (t *trial) startWorker(consumer jetstream.Consumer, received *tally) error {
	handle := func(message jetstream.Msg) {
		if err := message.Ack(); err != nil {
			t.abort(err)
		}
		received.add(message.Data())
	}
	worker, err := consumer.Consume(handle, jetstream.PullMaxMessages(max(windowMin, pullWindow.count(t.payloads.size()))))
	if err != nil {
		return err
	}
	t.closers = append(t.closers, worker.Stop)
	return nil
}

// In liveConsumers, workers receive the messages while they are published. An operation is one published message.
type liveConsumers struct {
	retention jetstream.RetentionPolicy
	consumers int
	// Filtered consumers have a subject each. Others all receive every message.
	areFiltered bool
}

func (w liveConsumers) run(t *trial) error {
	leader, err := t.startStream(jetstream.StreamConfig{Retention: w.retention})
	if err != nil {
		return err
	}
	clients, err := t.connectManyJetStream(w.consumers, leader.server)
	if err != nil {
		return err
	}
	consumers := make([]jetstream.Consumer, w.consumers)
	// nats-server elects a leader for each, and those waits overlap.
	err = concurrently(w.consumers, func(number int) (err error) {
		config := jetstream.ConsumerConfig{Durable: fmt.Sprint("c", number)}
		if w.areFiltered {
			config.FilterSubject = streamSubject(number)
		}
		consumers[number], err = t.createConsumer(clients[number], config)
		return err
	})
	if err != nil {
		return err
	}
	var received tally
	for _, consumer := range consumers {
		if err := t.startWorker(consumer, &received); err != nil {
			return err
		}
	}
	messages := t.countPerReplica(volume{messages: 30_000, mib: 90})
	deliveries := messages * w.consumers
	if w.areFiltered {
		deliveries = messages
	}
	return t.measure(messages, func() error {
		if err := t.fill(leader.js, messages, w.consumers, nil); err != nil {
			return err
		}
		return t.awaitDeliveries(&received, deliveries)
	})
}

func consumeBacklog(t *trial) error {
	const subjects = 100
	leader, err := t.startStream(jetstream.StreamConfig{})
	if err != nil {
		return err
	}
	messages := t.countPerReplica(volume{messages: 60_000, mib: 150})
	if err := t.fill(leader.js, messages, subjects, nil); err != nil {
		return err
	}
	var received tally
	return t.measure(messages, func() error {
		consumer, err := t.createConsumer(leader.js, jetstream.ConsumerConfig{Durable: "c"})
		if err != nil {
			return err
		}
		if err := t.startWorker(consumer, &received); err != nil {
			return err
		}
		return t.awaitDeliveries(&received, messages)
	})
}

// An operation of shortLivedConsumers creates a filtered consumer, reads one message and deletes the consumer.
func shortLivedConsumers(t *trial) error {
	const (
		messages = 5000
		subjects = 500
		// The client's default is 30 s, which one lost pull would cost.
		pullExpiry = time.Second
	)
	consumers := t.shrunk(300)
	leader, err := t.startStream(jetstream.StreamConfig{})
	if err != nil {
		return err
	}
	if err := t.fill(leader.js, messages, subjects, nil); err != nil {
		return err
	}
	readOne := func(number int) error {
		config := jetstream.ConsumerConfig{FilterSubject: streamSubject(number), MemoryStorage: true}
		consumer, err := leader.js.CreateConsumer(t.ctx, streamName, config)
		if err != nil {
			return err
		}
		var message jetstream.Msg
		// nats-server may confirm a consumer before that takes requests.
		err = t.until(func() (err error) {
			message, err = consumer.Next(jetstream.FetchMaxWait(pullExpiry))
			return err
		})
		if err != nil {
			return err
		}
		err = leader.js.DeleteConsumer(t.ctx, streamName, consumer.CachedInfo().Name)
		return errors.Join(err, t.payloads.check(number, message.Data()))
	}
	return t.measure(consumers, func() error { return repeat(consumers, readOne) })
}
