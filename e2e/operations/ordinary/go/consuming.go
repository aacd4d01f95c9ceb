package main

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func acknowledging(receive func([]byte)) jetstream.MessageHandler {
	return func(message jetstream.Msg) {
		receive(message.Data())
		check(message.Ack())
	}
}

func drainBacklog() {
	const workers, count, size = 8, 9216, 32 * kib
	clients, config := connectMany(workers), streamConfig("S")
	config.Retention = jetstream.WorkQueuePolicy
	stream := clients[0].createStream(config)
	clients[0].fill(count, numbered("S", size))

	consumer := must(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "workers"}))
	awaitInterest("app")
	received := newTally(count, size)
	parallel(workers, func(i int) { consume(must(clients[i].js.Consumer(ctx, "S", "workers")), acknowledging(received.add)) })
	received.await("deliveries")
	awaitSettled(consumer)
	awaitMessages(stream, 0)
}

func replay() {
	const readers, count, size = 16, 1536, 16 * kib
	clients := connectMany(readers)
	clients[0].createStream(streamConfig("S"))
	clients[0].fill(count, numbered("S", size))
	var received counter
	parallel(readers, func(i int) {
		receive := sequence(size, &received)
		consumer := must(clients[i].js.OrderedConsumer(ctx, "S", jetstream.OrderedConsumerConfig{}))
		// The library creates the consumer and pulls at once. If that pull comes too early, it starts again by itself.
		onError := jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) {
			if !errors.Is(err, nats.ErrNoResponders) {
				fail("consuming: %v", err)
			}
		})
		must(consumer.Consume(func(message jetstream.Msg) { receive(message.Data()) }, onError))
	})
	received.await("deliveries", readers*count)
}

func manyConsumers() {
	const connections, count, each, size = 20, 500, 20, kib
	clients, consumers := connectMany(connections), make([]jetstream.Consumer, count)
	clients[0].createStream(streamConfig("S"))
	var received counter
	pooled(setupWorkers, count, func(i int) {
		config := jetstream.ConsumerConfig{Durable: fmt.Sprint("c", i), FilterSubject: fmt.Sprint("S.", i)}
		consumers[i] = must(clients[i%connections].js.CreateConsumer(ctx, "S", config))
	})
	awaitInterest("app")
	for _, consumer := range consumers {
		consume(consumer, acknowledging(sequence(size, &received)))
	}
	clients[0].fill(count*each, func(i int) *nats.Msg { return numbered(fmt.Sprint("S.", i%count), size)(i / count) })
	received.await("deliveries", count*each)
	pooled(setupWorkers, count, func(i int) { awaitSettled(consumers[i]) })
}

// A batch job acknowledges only once it has all messages.
func pendingAcks() {
	const count, size = 50_000, 128
	c := connect(0)
	stream := c.createStream(streamConfig("S"))
	c.fill(count, numbered("S", size))
	config := jetstream.ConsumerConfig{Durable: "batch", MaxAckPending: count, AckWait: longTime}
	consumer := must(stream.CreateConsumer(ctx, config))
	awaitInterest("app")

	var received counter
	receive, held := sequence(size, &received), make(chan jetstream.Msg, count)
	consume(consumer, func(message jetstream.Msg) {
		receive(message.Data())
		held <- message
	})
	received.await("deliveries", count)
	awaitValue("pending acknowledgements", count, func() int { return must(consumer.Info(ctx)).NumAckPending })
	for range count {
		check((<-held).Ack())
	}
	awaitSettled(consumer)
}
