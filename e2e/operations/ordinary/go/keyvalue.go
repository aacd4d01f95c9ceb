package main

import (
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const valueBytes = 64

func key(number int) string { return fmt.Sprintf("users.%08d.profile", number) }

// entries makes the messages that put key(0), key(1) and so on. The library has no asynchronous put.
func entries(bucket string) func(int) *nats.Msg {
	return func(i int) *nats.Msg { return numbered("$KV."+bucket+"."+key(i), valueBytes)(i) }
}

func manyKeys() {
	const count, sampleStep = 200_000, 200
	c := connect(0)
	bucket := c.createBucket("B")
	c.fill(count, entries("B"))

	var listed counter
	lister := must(bucket.ListKeys(ctx))
	go func() {
		for name := range lister.Keys() {
			expectEqual("listed key", name, key(int(listed.Add(1))-1))
		}
	}()
	listed.await("listed keys", count)
	pooled(setupWorkers, count/sampleStep, func(i int) {
		expectEqual("value", numberOf(must(bucket.Get(ctx, key(i*sampleStep))).Value(), valueBytes), i*sampleStep)
	})
}

func watchers() {
	const count, keys = 200, 500
	clients := connectMany(count)
	bucket := clients[0].createBucket("B")
	clients[0].fill(keys, entries("B"))

	received := make([]*tally, count)
	var initialised counter
	pooled(setupWorkers, count, func(i int) {
		received[i] = newTally(2*keys, valueBytes)
		watcher := must(must(clients[i].js.KeyValue(ctx, "B")).WatchAll(ctx))
		go func() {
			for entry := range watcher.Updates() {
				if entry == nil {
					initialised.Add(1)
				} else {
					received[i].add(entry.Value())
				}
			}
		}()
	})
	initialised.await("watchers that have the initial values", count)
	pooled(setupWorkers, keys, func(i int) { must(bucket.Put(ctx, key(i), payload(keys+i, valueBytes))) })
	for _, values := range received {
		values.await("values of a watcher")
	}
}

func largeValues() {
	const count, gets, size = 64, 4, 900 * kib
	clients, buckets := connectMany(count), make([]jetstream.KeyValue, count)
	clients[0].createBucket("B")
	parallel(count, func(i int) {
		buckets[i] = must(clients[i].js.KeyValue(ctx, "B"))
		must(buckets[i].Put(ctx, key(i), payload(i, size)))
	})
	clients[0].awaitReplicas("KV_B")
	parallel(count, func(i int) {
		for offset := range gets {
			number := (i + offset) % count
			expectEqual("value", numberOf(must(buckets[i].Get(ctx, key(number))).Value(), size), number)
		}
	})
}
