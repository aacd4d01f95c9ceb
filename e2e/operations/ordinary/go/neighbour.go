package main

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	probeInterval = 100 * time.Millisecond
	orderBytes    = 256
)

// neighbour is a small account that must be served whatever the account APP does. It has a client on each broker.
type neighbour []client

func connectNeighbour() neighbour {
	var n neighbour
	for broker := range urls {
		n = append(n, must(dial("neighbour", broker)))
	}
	return n
}

func (n neighbour) close() {
	for _, c := range n {
		c.Close()
	}
}

// probe publishes, updates a key, and reads the message with a new consumer.
func (n neighbour) probe(number int) {
	c := n[number%len(n)]
	served := func(what string, err error) {
		if err != nil {
			fail("the neighbour's %s: %v", what, err)
		}
	}
	ack, err := c.js.Publish(ctx, "ORDERS", payload(number, orderBytes))
	served("publish", err)

	bucket, err := c.js.KeyValue(ctx, "SETTINGS")
	served("bucket lookup", err)
	_, err = bucket.Put(ctx, key(0), payload(number, valueBytes))
	served("KV update", err)

	config := jetstream.ConsumerConfig{
		Name:          fmt.Sprint("reader", ack.Sequence),
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy,
		OptStartSeq:   ack.Sequence,
		// The default of 5 s could end the consumer on a busy machine.
		InactiveThreshold: longTime,
	}
	consumer, err := c.js.CreateConsumer(ctx, "ORDERS", config)
	served("new consumer", err)
	message, err := consumer.Next(jetstream.FetchMaxWait(requestTimeout()))
	served("pull", err)
	expectEqual("the neighbour's message", numberOf(message.Data(), orderBytes), number)
	served("consumer deletion", c.js.DeleteConsumer(ctx, "ORDERS", config.Name))
}

// probeEachLeader probes with each broker as the leader of the neighbour's streams.
func (n neighbour) probeEachLeader() {
	for broker := range urls {
		n[0].moveLeader("ORDERS", broker)
		n[0].moveLeader("KV_SETTINGS", broker)
		n.probe(broker)
	}
}

// besideNeighbour probes during the overuse and after it. Meanwhile broker 0, which the overuse aims at, leads the neighbour's stream.
func besideNeighbour(exhaust func()) {
	n := connectNeighbour()
	defer n.close()
	n[0].createStream(streamConfig("ORDERS"))
	n[0].createBucket("SETTINGS")
	n[0].moveLeader("ORDERS", 0)
	repeatDuring(exhaust, probeInterval, n.probe)
	n.probeEachLeader()
}

func restartBesideNeighbour() {
	for broker := range urls {
		stopBroker(broker)
	}
	startBrokers()
	n := connectNeighbour()
	n.probeEachLeader()
}
