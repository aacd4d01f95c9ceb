package main

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

// Well below the brokers' write deadline of 10 s.
const briefPause = time.Second

func largeBroadcast() {
	const rounds, each = 3, 2
	var link network
	var received counter
	subscribers := scaled(50)
	pooled(setupWorkers, subscribers, func(i int) { connect(i, link.option()).listen("news", sequence(megabyte, &received)) })
	awaitInterest("app")
	publisher := connect(0)
	for round := range rounds {
		link.pauseFor(briefPause)
		for i := range each {
			check(publisher.Publish("news", payload(round*each+i, megabyte)))
		}
		received.await("deliveries", subscribers*each*(round+1))
	}
}

// Subscribers cannot pause a publisher on another broker, so their backlogs have to share the payloads.
func routedBroadcast() {
	const count, size = 22_000, 200
	var link network
	var received counter
	subscribers := scaled(50)
	pooled(setupWorkers, subscribers, func(int) { connect(1, link.option()).listen("S", sequence(size, &received)) })
	awaitInterest("app")
	publisher := connect(0)
	link.pauseFor(briefPause)
	withoutReplies(publisher, count, size)
	received.await("deliveries", subscribers*count)
}

func smallBroadcast() {
	const subscribers, count, size = 500, 1000, 256
	var received counter
	pooled(setupWorkers, subscribers, func(i int) { connect(i).listen("S", sequence(size, &received)) })
	awaitInterest("app")
	withoutReplies(connect(0), count, size)
	received.await("deliveries", subscribers*count)
}

// The backlog stays below the default max_pending of 64 MiB.
func pausedSubscriber() {
	const count, size = 2560, 16 * kib
	var link network
	var received counter
	connect(1, link.option()).listen("S", sequence(size, &received))
	awaitInterest("app")
	publisher := connect(0)
	link.pauseFor(briefPause)
	withoutReplies(publisher, count, size)
	received.await("deliveries", count)
}

// The uploads speed up once the fast client is done. If it had to wait for them, its request would time out.
func slowUploads() {
	const requests, size = 5, 900 * kib
	var link network
	uploaders := make([]client, scaled(25))
	uploaded := newTally(len(uploaders), megabyte)
	for i := range uploaders {
		connect(1).listen(fmt.Sprint("upload.", i), uploaded.add)
		uploaders[i] = connect(0, link.option())
	}
	fast, responder := connect(0), connect(1)
	must(responder.Subscribe("echo", echo))
	responder.flush()
	awaitInterest("app")

	link.slowWrites.Store(true)
	for i, uploader := range uploaders {
		go func() { check(uploader.Publish(fmt.Sprint("upload.", i), payload(i, megabyte))) }()
	}
	link.trickling.await("uploads that have begun", len(uploaders))
	for i := range requests {
		fast.expectEcho("echo", i, size)
	}
	expectEqual("slow uploads that ended before the fast requests", uploaded.total.Load(), 0)
	link.slowWrites.Store(false)
	uploaded.await("uploads")
}

func startEchoService(instances int) {
	for _, c := range connectMany(instances) {
		must(c.QueueSubscribe("echo", "service", echo))
		c.flush()
	}
	awaitInterest("app")
}

func requestReply() {
	const requesters, each, size = 200, 10, 64 * kib
	startEchoService(4)
	clients := connectMany(requesters)
	parallel(requesters, func(r int) {
		for i := range each {
			clients[r].expectEcho("echo", r*each+i, size)
		}
	})
}

func shortConnections() {
	startEchoService(2)
	pooled(setupWorkers, 2000, func(i int) {
		c := connect(i)
		defer c.Close()
		c.expectEcho("echo", i, kib)
	})
}

func manySubscriptions() {
	const connections, count, size = 20, 200_000, 16
	subject := func(i int) string { return fmt.Sprintf("devices.%d.commands", i) }
	clients, messages := connectMany(connections), make(chan *nats.Msg, count)
	parallel(connections, func(c int) {
		for i := c; i < count; i += connections {
			must(clients[c].ChanSubscribe(subject(i), messages))
		}
		clients[c].flush()
	})
	awaitInterest("app")

	received := newTally(count, size)
	go func() {
		for message := range messages {
			expectEqual("subscription", message.Sub.Subject, subject(numberOf(message.Data, size)))
			received.add(message.Data)
		}
	}()
	publisher := connect(0)
	for i := range count {
		check(publisher.Publish(subject(i), payload(i, size)))
	}
	received.await("deliveries")
}

// All clients begin on broker 0. In a cluster they reconnect to the brokers that it has announced.
func reconnectStorm() {
	const count, size = 10_000, 128
	// The handshakes share the machine's cores with the brokers.
	const handshakeTimeout = 2 * time.Minute
	var received, disconnected, reconnected counter
	clients := make([]client, count)
	pooled(setupWorkers, count, func(i int) {
		clients[i] = connect(0,
			nats.Timeout(handshakeTimeout),
			nats.DisconnectErrHandler(func(*nats.Conn, error) { disconnected.Add(1) }),
			nats.ReconnectHandler(func(*nats.Conn) { reconnected.Add(1) }),
		)
		clients[i].listen("news", sequence(size, &received))
	})
	broadcast := func(number int) {
		awaitInterest("app")
		publisher := connect(0)
		defer publisher.Close()
		check(publisher.Publish("news", payload(number, size)))
		received.await("deliveries", count*(number+1))
	}
	broadcast(0)
	expectEqual("clients that were disconnected before the restart", disconnected.Load(), 0)

	stopBroker(0)
	startBrokers()
	reconnected.await("reconnects", count)
	pooled(setupWorkers, count, func(i int) { clients[i].flush() })
	broadcast(1)
	expectEqual("disconnects", disconnected.Load(), count)
}
