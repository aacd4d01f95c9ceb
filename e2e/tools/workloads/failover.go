// Times how long a stream and its consumer pause when the stream's leader is killed.

package main

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	failoverName = "failover"
	// The publisher does not wait for acknowledgements, so this is the resolution, whatever a client's timeout is.
	failoverInterval     = 5 * time.Millisecond
	deliveriesBeforeKill = 200
	// The last token of a message's subject and of its reply subject is one of these.
	beforeKill = "before"
	afterKill  = "after"
)

// Events are either acknowledgements or deliveries.
type events struct {
	count atomic.Int64
	// When the first came for a message that was published after the kill.
	resumed atomic.Pointer[time.Time]
}

func (e *events) record(subject string) {
	e.count.Add(1)
	if strings.HasSuffix(subject, afterKill) {
		e.resumed.CompareAndSwap(nil, new(time.Now()))
	}
}

type failoverClients struct {
	publisher  jetstream.JetStream
	inbox      string
	acks       events
	deliveries events
}

func failover(t *trial) error {
	t.replicas = 3
	t.storeOptions = ""
	leader, err := t.startStream(jetstream.StreamConfig{})
	if err != nil {
		return err
	}
	survivors := slices.DeleteFunc(slices.Clone(t.servers), func(it *server) bool { return it == leader.server })
	var clients failoverClients
	if err := errors.Join(clients.connectPublisher(t, survivors[0]), clients.attachConsumer(t, survivors[1])); err != nil {
		return err
	}
	isWarm := func() bool { return clients.deliveries.count.Load() >= deliveriesBeforeKill }
	if err := clients.publishUntil(t, beforeKill, isWarm); err != nil {
		return err
	}

	t.phaseTimer.Stop()
	killed := time.Now()
	leader.server.kill()
	hasResumed := func() bool { return clients.acks.resumed.Load() != nil && clients.deliveries.resumed.Load() != nil }
	if err := clients.publishUntil(t, afterKill, hasResumed); err != nil {
		return err
	}
	t.cost.SecondsToPublish = clients.acks.resumed.Load().Sub(killed).Seconds()
	t.cost.SecondsToDelivery = clients.deliveries.resumed.Load().Sub(killed).Seconds()
	return clients.expectAcknowledgedStored(t)
}

func (c *failoverClients) connectPublisher(t *trial, to *server) (err error) {
	if c.publisher, err = t.connectJetStream(to); err != nil {
		return err
	}
	c.inbox = nats.NewInbox()
	_, err = c.publisher.Conn().Subscribe(c.inbox+".*", func(response *nats.Msg) {
		var ack jetstream.PubAck
		// While the stream has no leader, a response is empty or has an error in place of a sequence.
		if json.Unmarshal(response.Data, &ack) == nil && ack.Sequence > 0 {
			c.acks.record(response.Subject)
		}
	})
	return err
}

// attachConsumer leaves the client's options at their defaults, since they decide when it pulls again.
func (c *failoverClients) attachConsumer(t *trial, to *server) error {
	js, err := t.connectJetStream(to)
	if err != nil {
		return err
	}
	consumer, err := t.createConsumer(js, jetstream.ConsumerConfig{Durable: "c"})
	if err != nil {
		return err
	}
	worker, err := consumer.Consume(func(message jetstream.Msg) {
		c.deliveries.record(message.Subject())
		if err := message.Ack(); err != nil {
			t.abort(err)
		}
	})
	if err != nil {
		return err
	}
	t.closers = append(t.closers, worker.Stop)
	return nil
}

func (c *failoverClients) publishUntil(t *trial, phase string, isDone func() bool) error {
	pace := time.Tick(failoverInterval)
	for number := 0; !isDone(); number++ {
		if err := c.publisher.Conn().PublishRequest("s."+phase, c.inbox+"."+phase, t.payloads.at(number)); err != nil {
			return err
		}
		select {
		case <-pace:
		case <-t.ctx.Done():
			return fmt.Errorf("%w: the stream or its consumer stalled %s the kill", context.Cause(t.ctx), phase)
		}
	}
	return nil
}

func (c *failoverClients) expectAcknowledgedStored(t *trial) error {
	acknowledged := uint64(c.acks.count.Load())
	// The killed server may also have led the cluster, which then elects another.
	return t.insist(formingTimeout, func(ctx context.Context) error {
		stream, err := c.publisher.Stream(ctx, streamName)
		if err != nil {
			return err
		}
		if stored := stream.CachedInfo().State.Msgs; stored < acknowledged {
			return fmt.Errorf("%d messages were acknowledged, but the stream has %d", acknowledged, stored)
		}
		return nil
	})
}
