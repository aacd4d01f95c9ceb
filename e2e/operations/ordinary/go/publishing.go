package main

import (
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The chunk size of object stores.
const chunkBytes = 128 * kib

// A sender publishes payloads 0 to count-1 to the subject S as fast as the broker reads them.
type sender func(c client, count, size int)

func withReplies(c client, count, size int) { c.publishAll(count, count, numbered("S", size)) }

func withoutReplies(c client, count, size int) {
	for i := range count {
		check(c.Publish("S", payload(i, size)))
	}
	c.flush()
}

// A burst stays below the 128 MiB that nats-server queues for a stream.
func burstChunks() int { return byLimit(64, 100) * mib / chunkBytes }

func burst(send sender, count, size int) {
	c := connect(0)
	stream := c.createStream(streamConfig("S"))
	send(connect(c.leaderOf("S")), count, size)
	expectSequence(stream, count, size)
}

func burstWithReplies()    { burst(withReplies, burstChunks(), chunkBytes) }
func burstWithoutReplies() { burst(withoutReplies, burstChunks(), chunkBytes) }
func smallBurst()          { burst(withoutReplies, 80_000, 256) }

// routedBurst sends through a follower, while another account's requests take the same route to the leader.
func routedBurst(send sender) {
	c := connect(0)
	stream := c.createStream(streamConfig("S"))
	leader := c.leaderOf("S")
	requester, responder := must(dial("neighbour", leader+1)), must(dial("neighbour", leader))
	must(responder.Subscribe("echo", echo))
	responder.flush()
	awaitInterest("neighbour")

	repeatDuring(func() {
		send(connect(leader+1), burstChunks(), chunkBytes)
		awaitMessages(stream, burstChunks())
	}, pollInterval, func(i int) { requester.expectEcho("echo", i, 128) })
	expectSequence(stream, burstChunks(), chunkBytes)
}

func routedBurstWithReplies()    { routedBurst(withReplies) }
func routedBurstWithoutReplies() { routedBurst(withoutReplies) }

func burstToManyStreams() {
	const count, messages, size = 32, 96, 32 * kib
	clients, streams := connectMany(count), make([]jetstream.Stream, count)
	pooled(setupWorkers, count, func(i int) { streams[i] = clients[i].createStream(streamConfig(fmt.Sprint("S", i))) })
	parallel(count, func(i int) { clients[i].publishAll(messages, messages, numbered(fmt.Sprint("S", i), size)) })
	parallel(count, func(i int) { expectSequence(streams[i], messages, size) })
}

func asyncPublishes() {
	const publishers, each, size = 4, 15_000, kib
	clients := connectMany(publishers)
	stream := clients[0].createStream(streamConfig("S"))
	parallel(publishers, func(p int) {
		clients[p].publishAll(each, each, func(i int) *nats.Msg { return numbered("S", size)(p*each + i) })
	})
	expectSet(stream, publishers*each, size)
}

func syncPublishes() {
	const publishers, each, size = 200, 25, 8 * kib
	clients := connectMany(publishers)
	stream := clients[0].createStream(streamConfig("S"))
	parallel(publishers, func(p int) {
		for i := range each {
			must(clients[p].js.Publish(ctx, "S", payload(p*each+i, size)))
		}
	})
	expectSet(stream, publishers*each, size)
}

// identified makes numbered messages with IDs of a given length.
func identified(subject string, size, idLength int) func(int) *nats.Msg {
	return func(i int) *nats.Msg {
		header := nats.Header{jetstream.MsgIDHeader: {fmt.Sprintf("%0*d", idLength, i)}}
		return &nats.Msg{Subject: subject, Header: header, Data: payload(i, size)}
	}
}

func messageIDs() {
	const count, repeated, size, uuidLength = 100_000, 10_000, 64, 36
	c := connect(0)
	stream := c.createStream(streamConfig("S"))
	message := identified("S", size, uuidLength)
	c.fill(count, message)
	duplicates := c.publishAll(repeated, fillMessages, func(i int) *nats.Msg { return message(count - repeated + i) })
	expectEqual("duplicates", duplicates, repeated)
	expectSequence(stream, count, size)
}

func memoryStream() {
	const size = 16 * kib
	c, config, count := connect(0), streamConfig("S"), scaled(96*mib)/size
	config.Storage = jetstream.MemoryStorage
	stream := c.createStream(config)
	c.fill(count, numbered("S", size))
	expectSequence(stream, count, size)
}

func routedPublishers() {
	const publishers = 300
	config := streamConfig("S")
	config.Replicas, config.Placement = 1, &jetstream.Placement{Tags: []string{"only-0"}}
	stream, clients := connect(0).createStream(config), make([]client, publishers)
	for i := range clients {
		clients[i] = connect(1 + i%2)
	}
	parallel(publishers, func(i int) { clients[i].fill(1, func(int) *nats.Msg { return numbered("S", megabyte)(i) }) })
	expectSet(stream, publishers, megabyte)
}

func readManyStreams() {
	c, streams := connect(0), make([]jetstream.Stream, 260)
	pooled(setupWorkers, len(streams), func(i int) {
		config := streamConfig(fmt.Sprint("S", i))
		config.Replicas = 1
		streams[i] = c.createStream(config)
		must(c.js.Publish(ctx, config.Name, payload(i, megabyte)))
	})
	for i, stream := range streams {
		expectEqual("the message", numberOf(must(stream.GetMsg(ctx, 1)).Data, megabyte), i)
	}
}
