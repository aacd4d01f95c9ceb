package main

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// Long names reach the limit with few operations.
	longNameBytes = 1000
	// An account that is refused tries this often, in case a refusal only meant a full queue.
	attempts = 3
	// A write that the broker has not read for this long counts as held back.
	blockedWriteTimeout = 3 * time.Second
)

// excess is the number of bytes that an account offers if it is never refused.
func excess() int { return 2 * *memoryMiB * mib }

// connectOffender makes a client that the broker may refuse, hold back or disconnect.
func connectOffender(broker int, options ...nats.Option) (client, error) {
	return dial("app", broker, append(options,
		nats.NoReconnect(),
		nats.FlusherTimeout(blockedWriteTimeout),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}),
		nats.DisconnectErrHandler(func(*nats.Conn, error) {}),
	)...)
}

// report prints how far the offender got. The suite shows the last such line.
func report(what string, count int, err error) {
	if err == nil {
		fmt.Printf("%d %s, none refused\n", count, what)
	} else {
		fmt.Printf("%d %s, then: %v\n", count, what, err)
	}
}

// refused tells whether the broker refused a request of the offender. Any other error fails the workload.
func refused(err error) bool {
	if _, ok := errors.AsType[*jetstream.APIError](err); !ok {
		check(err)
	}
	return err != nil
}

// storeUntilRefused offers `count` messages, and returns how many were acknowledged.
func (c client) storeUntilRefused(what string, count int, message func(int) *nats.Msg) int {
	var stored, offered int
	var err error
	window := fillWindow(message(0))
	for attempt := 0; attempt < attempts && offered < count; attempt++ {
		var acked int
		acked, _, err = c.publishAsync(count-offered, window, func(i int) *nats.Msg { return message(offered + i) })
		refused(err)
		stored, offered = stored+acked, offered+acked+window
	}
	report(what, stored, err)
	return stored
}

func expectSome(what string, count int) {
	if count == 0 {
		fail("the broker accepted no %s, so nothing was overused", what)
	}
}

func (c client) storeKeys(bucket string) int {
	return c.storeUntilRefused("keys", excess()/longNameBytes, func(i int) *nats.Msg {
		return numbered(fmt.Sprintf("$KV.%s.%0*d", bucket, longNameBytes, i), numberBytes)(i)
	})
}

func overuseKeys() {
	c := must(connectOffender(0))
	c.createBucket("B")
	expectSome("keys", c.storeKeys("B"))
}

// Each bucket's keys fill about one segment, so all buckets have a large checkpoint at the same time.
func overuseBuckets() {
	const buckets = 16
	c := must(connectOffender(0))
	for i := range buckets {
		c.createBucket(fmt.Sprint("B", i))
	}
	expectSome("keys", c.storeUntilRefused("keys", excess()/longNameBytes, func(i int) *nats.Msg {
		return numbered(fmt.Sprintf("$KV.B%d.%0*d", i%buckets, longNameBytes, i), numberBytes)(i)
	}))
}

// The offender stores next to nothing. An account that already holds much must still be able to update its keys.
func overuseMessageIDs() {
	const idBytes, keptMessages = 256, 100
	large, c, config := must(dial("large", 0)), must(connectOffender(0)), streamConfig("S")
	defer large.Close()
	bucket := large.createBucket("B")
	config.MaxMsgs, config.Duplicates = keptMessages, longTime
	c.createStream(config)
	large.fill(scaled(550_000), entries("B"))
	repeatDuring(func() {
		expectSome("IDs", c.storeUntilRefused("IDs", excess()/idBytes, identified("S", numberBytes, idBytes)))
	}, probeInterval, func(i int) {
		if _, err := bucket.Put(ctx, key(i), payload(i, valueBytes)); err != nil {
			fail("the large account's KV update: %v", err)
		}
	})
}

func overuseMemoryStream() {
	const size = 16 * kib
	c, config := must(connectOffender(0)), streamConfig("S")
	config.Storage = jetstream.MemoryStorage
	c.createStream(config)
	expectSome("messages", c.storeUntilRefused("messages", excess()/size, numbered("S", size)))
}

// One pull makes a consumer open lanes for the keys of the backlog.
func overuseLanes() {
	const keys, tenants, pullWait = 5000, 7, time.Second
	c := must(connectOffender(0))
	stream := c.createStream(streamConfig("S"))
	consumers := make([]jetstream.Consumer, scaled(600))
	settings := map[string]string{"weir.dev/order-by": "subject", "weir.dev/fair-by": "2"}
	c.fill(keys, func(i int) *nats.Msg { return numbered(fmt.Sprintf("S.t%d.%036d", i%tenants, i), numberBytes)(i) })
	pooled(setupWorkers, len(consumers), func(i int) {
		consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: fmt.Sprint("c", i), AckWait: longTime, Metadata: settings})
		if !refused(err) {
			consumers[i] = consumer
		}
	})
	var delivering counter
	pooled(4*setupWorkers, len(consumers), func(i int) {
		if consumers[i] == nil {
			return
		}
		if _, err := consumers[i].Next(jetstream.FetchMaxWait(timeout(pullWait))); err == nil {
			delivering.Add(1)
		}
	})
	expectSome("pulls", int(delivering.Load()))
	fmt.Printf("%d of %d consumers delivered\n", delivering.Load(), len(consumers))
}

// Broker 0 has a replica of each bucket, but leads only the last. The tags are in ../brokers.py.
func overuseFollower() {
	c := must(connectOffender(0))
	buckets := []struct {
		tag              string
		replicas, leader int
	}{{"with-1", 2, 1}, {"with-2", 2, 2}, {"only-0", 1, 0}}
	for _, bucket := range buckets {
		placement := &jetstream.Placement{Tags: []string{bucket.tag}}
		must(c.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: bucket.tag, Replicas: bucket.replicas, Placement: placement}))
		c.moveLeader("KV_"+bucket.tag, bucket.leader)
	}
	var stored []int
	for _, bucket := range buckets {
		stored = append(stored, c.storeKeys(bucket.tag))
	}
	expectSome("keys", stored[0])
	fmt.Println("keys in the three buckets:", stored)
}

// In a cluster, each broker also has to hold the subscriptions of the others.
func overuseSubscriptions() {
	const batch = 1000
	messages := make(chan *nats.Msg)
	var clients []client
	for broker := range urls {
		clients = append(clients, must(connectOffender(broker)))
	}
	var accepted int
	var err error
	for broker, c := range clients {
		err = nil
		for first := 0; first < excess()/longNameBytes && err == nil; first += batch {
			for i := first; i < first+batch && err == nil; i++ {
				_, err = c.ChanSubscribe(fmt.Sprintf("s%d.%0*d", broker, longNameBytes, i), messages)
			}
			if err = errors.Join(err, c.FlushTimeout(requestTimeout())); c.LastError() != nil {
				err = c.LastError()
			}
			if err == nil {
				accepted += batch
			}
		}
	}
	expectSome("subscriptions", accepted)
	report("subscriptions", accepted, err)
}

// sendUntilBlocked publishes a message repeatedly, and returns how often it could.
func (c client) sendUntilBlocked(count int, message *nats.Msg) (int, error) {
	for sent := range count {
		if err := errors.Join(c.PublishMsg(message), c.LastError()); err != nil {
			return sent, err
		}
	}
	return count, c.FlushTimeout(requestTimeout())
}

// Each subscriber has its own messages, and stays below max_pending. In a cluster they arrive over routes.
func overuseStalledSubscribers() {
	const size = 64 * kib
	var link network
	publishers := make([]client, scaled(32))
	for i := range publishers {
		subscriber := must(connectOffender(0, link.option()))
		subscriber.listen(fmt.Sprint("feed.", i), func([]byte) {})
		publishers[i] = must(connectOffender(i))
	}
	awaitInterest("app")
	link.pause()
	var sent, blocked atomic.Int64
	parallel(len(publishers), func(i int) {
		count, err := publishers[i].sendUntilBlocked(excess()/size/len(publishers), numbered(fmt.Sprint("feed.", i), size)(i))
		sent.Add(int64(count))
		if err != nil {
			blocked.Add(1)
		}
	})
	expectSome("messages", int(sent.Load()))
	fmt.Printf("%d MiB sent; %d of %d publishers held back or closed\n", sent.Load()*size/mib, blocked.Load(), len(publishers))
}

// A list of connections with the details of many subscriptions is slow to make.
func overuseSystemRequests() {
	const subject, subscriptions, slowRequests = "$SYS.REQ.ACCOUNT.PING.CONNZ", 20_000, 150
	c, messages := must(connectOffender(0)), make(chan *nats.Msg)
	must(c.Request(subject, nil, requestTimeout()))
	for i := range subscriptions {
		must(c.ChanSubscribe(fmt.Sprint("s.", i), messages))
	}
	c.flush()
	for range slowRequests {
		check(c.PublishRequest(subject, "unheard", []byte(`{"subscriptions_detail": true}`)))
	}
	sent, err := c.sendUntilBlocked(excess()/megabyte, &nats.Msg{Subject: subject, Reply: "unheard", Data: payload(0, megabyte)})
	report("large requests", sent, err)
}

// The broker may refuse a mirror, but has to complete those that it accepts.
func overuseMirrors() {
	const count, size = 1024, 64 * kib
	c := must(connectOffender(0))
	c.createStream(streamConfig("S"))
	c.fill(count, numbered("S", size))
	copies := make([]jetstream.Stream, scaled(20))
	pooled(setupWorkers, len(copies), func(i int) {
		config := mirrorConfig(i, "S")
		if len(urls) > 1 {
			config.Placement = &jetstream.Placement{Tags: []string{"only-0"}}
		}
		if mirror, err := c.js.CreateStream(ctx, config); !refused(err) {
			copies[i] = mirror
		}
	})
	accepted := slices.DeleteFunc(copies, func(mirror jetstream.Stream) bool { return mirror == nil })
	expectSome("mirrors", len(accepted))
	awaitValue("messages in all mirrors", len(accepted)*count, func() int {
		total := 0
		for _, mirror := range accepted {
			total += int(must(mirror.Info(ctx)).State.Msgs)
		}
		return total
	})
	fmt.Printf("%d of %d mirrors accepted and completed\n", len(accepted), len(copies))
}
