package main

import (
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// mirrorConfig has one replica.
func mirrorConfig(number int, origin string) jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: fmt.Sprint("MIRROR", number), Mirror: &jetstream.StreamSource{Name: origin}}
}

func mirrors() {
	const copies, count, size = 3, 3072, 32 * kib
	clients := connectMany(copies)
	clients[0].createStream(streamConfig("S"))
	clients[0].fill(count, numbered("S", size))
	parallel(copies, func(i int) { expectSequence(clients[i].createStream(mirrorConfig(i, "S")), count, size) })
}

func sources() {
	const origins, each, size = 8, 512, 16 * kib
	c, config := connect(0), jetstream.StreamConfig{Name: "ALL", Replicas: len(urls)}
	for origin := range origins {
		name := fmt.Sprint("S", origin)
		c.createStream(streamConfig(name))
		c.fill(each, func(i int) *nats.Msg { return numbered(name, size)(origin*each + i) })
		config.Sources = append(config.Sources, &jetstream.StreamSource{Name: name})
	}
	expectSet(c.createStream(config), origins*each, size)
}

func replicaCatchUp() {
	const count, size = 3072, 32 * kib
	setup := connect(0)
	setup.createStream(streamConfig("S"))
	leader := setup.leaderOf("S")
	setup.Close()

	c, absent := connect(leader), (leader+1)%len(urls)
	stopBroker(absent)
	c.fill(count, numbered("S", size))
	startBrokers()
	c.awaitReplicas("S")
	c.moveLeader("S", absent)
	expectSequence(must(c.js.Stream(ctx, "S")), count, size)
}

// The broker has the first key, so it could take the others on top of what it has.
func keysCatchUp() {
	count, setup := scaled(110_000), connect(0)
	entry := func(i int) *nats.Msg { return numbered(fmt.Sprintf("$KV.B.%0*d", longNameBytes, i), numberBytes)(i) }
	setup.createBucket("B")
	setup.fill(1, entry)
	setup.awaitReplicas("KV_B")
	leader := setup.leaderOf("KV_B")
	setup.Close()

	c, absent := connect(leader), (leader+1)%len(urls)
	stopBroker(absent)
	c.fill(count-1, func(i int) *nats.Msg { return entry(i + 1) })
	startBrokers()
	c.awaitReplicas("KV_B")
	c.moveLeader("KV_B", absent)
	awaitMessages(must(c.js.Stream(ctx, "KV_B")), count)
}
