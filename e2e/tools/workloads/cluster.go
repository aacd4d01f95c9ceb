// Sets up servers with JetStream, and the stream that most workloads use.

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	streamName = "S"
	// A cluster that has no leader yet may drop a request, so a long timeout would only delay the next one.
	formingTimeout = 250 * time.Millisecond
	catchUpTime    = 300 * time.Millisecond
	// However large the payloads are, this many may be in flight.
	windowMin = 8
)

var publishWindow = volume{messages: 500, mib: 2}

// startCluster starts a server for each replica, and returns a client of the first once they can hold a stream.
func (t *trial) startCluster() (jetstream.JetStream, error) {
	routes, err := freeAddresses(t.replicas)
	if err != nil {
		return nil, err
	}
	for _, route := range routes {
		config := ""
		if t.replicas > 1 {
			config = fmt.Sprintf(`cluster { name: c, listen: %q, routes: ["nats://%s"] }`, route, strings.Join(routes, `", "nats://`))
		}
		if _, err := t.startStore(config); err != nil {
			return nil, err
		}
	}
	js, err := t.connectJetStream(t.servers[0])
	if err != nil {
		return nil, err
	}
	probe := jetstream.StreamConfig{Name: "PROBE", Replicas: t.replicas}
	err = t.insist(formingTimeout, func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, probe)
		return err
	})
	if err != nil {
		return nil, err
	}
	return js, t.insist(formingTimeout, func(ctx context.Context) error {
		if err := js.DeleteStream(ctx, probe.Name); !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
		return nil
	})
}

// letFollowersCatchUp precedes reads. nats-server's followers serve them while they lag, and report only what they have logged.
func (t *trial) letFollowersCatchUp() {
	if t.replicas > 1 {
		time.Sleep(catchUpTime)
	}
}

// A leader is the server that leads a stream. Clients connect to it, so that both programs make the same hops.
type leader struct {
	server *server
	js     jetstream.JetStream
}

func (t *trial) findLeader(js jetstream.JetStream, stream string) (leader, error) {
	found := t.servers[0]
	err := t.insist(formingTimeout, func(ctx context.Context) error {
		if t.replicas == 1 {
			return nil
		}
		handle, err := js.Stream(ctx, stream)
		if err != nil {
			return err
		}
		for _, server := range t.servers {
			if cluster := handle.CachedInfo().Cluster; cluster != nil && cluster.Leader == server.name {
				found = server
				return nil
			}
		}
		return errors.New("the stream has no leader")
	})
	if err != nil {
		return leader{}, err
	}
	client, err := t.connectJetStream(found)
	return leader{server: found, js: client}, err
}

// startStream starts a cluster with one stream, which has the subjects "s.>".
func (t *trial) startStream(config jetstream.StreamConfig) (leader, error) {
	js, err := t.startCluster()
	if err != nil {
		return leader{}, err
	}
	config.Name = streamName
	config.Subjects = []string{"s.>"}
	config.Replicas = t.replicas
	if _, err := js.CreateStream(t.ctx, config); err != nil {
		return leader{}, err
	}
	return t.findLeader(js, streamName)
}

func streamSubject(number int) string {
	return "s." + strconv.Itoa(number)
}

// fill publishes to the stream with a window of messages in flight, and checks every acknowledgement.
// options may be nil.
func (t *trial) fill(js jetstream.JetStream, messages, subjects int, options func(number int) []jetstream.PublishOpt) error {
	window := max(windowMin, publishWindow.count(t.payloads.size()))
	firstSequence := t.filled + 1
	t.filled += messages
	inFlight := make([]jetstream.PubAckFuture, window)
	return repeat(messages+window, func(number int) (err error) {
		slot := &inFlight[number%window]
		if number >= window {
			if err := t.awaitAck(*slot, uint64(firstSequence+number-window)); err != nil {
				return err
			}
		}
		if number >= messages {
			return nil
		}
		var given []jetstream.PublishOpt
		if options != nil {
			given = options(number)
		}
		*slot, err = js.PublishAsync(streamSubject(number%subjects), t.payloads.at(number), given...)
		return err
	})
}

func (t *trial) awaitAck(future jetstream.PubAckFuture, sequence uint64) error {
	select {
	case ack := <-future.Ok():
		return expect("the acknowledged sequence", ack.Sequence, sequence)
	case err := <-future.Err():
		return err
	case <-t.ctx.Done():
		return fmt.Errorf("%w: message %d has no acknowledgement", context.Cause(t.ctx), sequence)
	}
}

// expectStored fails unless the stream has stored that many messages, including those that it has removed since.
func (t *trial) expectStored(js jetstream.JetStream, stream string, messages int) error {
	handle, err := js.Stream(t.ctx, stream)
	if err != nil {
		return err
	}
	return expect("the last sequence of "+stream, int(handle.CachedInfo().State.LastSeq), messages)
}
