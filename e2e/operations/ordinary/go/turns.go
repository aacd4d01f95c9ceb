package main

import "fmt"

// An account that publishes without a pause, one message at a time, makes the bulk work of the others proceed in short turns.
func bulkInTurns() {
	const streams, creators = 300, 32
	neighbour, c := must(dial("neighbour", 0)), connect(0)
	neighbour.createStream(streamConfig("ORDERS"))
	repeatDuring(func() {
		objectsParallel()
		asyncPublishes()
		pooled(creators, streams, func(i int) {
			config := streamConfig(fmt.Sprint("NEW", i))
			config.Replicas = 1
			must(c.js.CreateStream(ctx, config))
		})
	}, 0, func(i int) {
		must(neighbour.js.Publish(ctx, "ORDERS", payload(i, orderBytes)))
	})
}
