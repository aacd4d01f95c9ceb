// The messages' contents and number, and the count of those that arrive.

package main

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
)

const (
	mebibyte = 1 << 20
	// The payloads repeat only after this much, so that compression has ordinary work.
	distinctBytes       = 4 * mebibyte
	distinctPayloadsMin = 16
	// It leaves work for each of a workload's clients.
	shrunkOperationsMin = 16
)

// Payloads of one size that resemble JSON. Every run has the same.
type payloads [][]byte

var payloadsBySize = map[int]payloads{}

func payloadsOf(size int) payloads {
	if known, ok := payloadsBySize[size]; ok {
		return known
	}
	random := rand.New(rand.NewPCG(1, 1))
	made := make(payloads, max(distinctPayloadsMin, distinctBytes/size))
	for number := range made {
		var text []byte
		for len(text) < size {
			text = fmt.Appendf(text, `{"id":%d,"sensor":"s-%x","value":%.3f},`,
				random.IntN(1e9), random.IntN(4096), random.Float64()*100)
		}
		made[number] = text[:size]
	}
	payloadsBySize[size] = made
	return made
}

func (p payloads) size() int {
	return len(p[0])
}

func (p payloads) at(number int) []byte {
	return p[number%len(p)]
}

func (p payloads) check(number int, received []byte) error {
	if !bytes.Equal(received, p.at(number)) {
		return fmt.Errorf("payload %d came back changed", number)
	}
	return nil
}

// A volume is a number of messages, or as many as fit into a number of MiB if those are fewer.
type volume struct {
	messages int
	mib      int
}

func (v volume) count(size int) int {
	return min(v.messages, v.mib*mebibyte/size)
}

// count returns the number of the trial's payloads in a volume.
func (t *trial) count(of volume) int {
	return t.shrunk(of.count(t.payloads.size()))
}

// shrunk returns the share of the operations that the trial makes.
func (t *trial) shrunk(operations int) int {
	return min(operations, max(shrunkOperationsMin, operations/t.shrink))
}

// countPerReplica divides the volume by the replicas, so that a cluster stores as much as a single server.
func (t *trial) countPerReplica(of volume) int {
	return t.count(volume{messages: of.messages / t.replicas, mib: of.mib / t.replicas})
}

// A tally counts deliveries.
type tally struct {
	messages atomic.Int64
	bytes    atomic.Int64
}

func (c *tally) add(payload []byte) {
	c.bytes.Add(int64(len(payload)))
	c.messages.Add(1)
}

// awaitDeliveries fails unless exactly that many messages arrive, with the right number of bytes.
func (t *trial) awaitDeliveries(received *tally, expected int) error {
	err := t.until(func() error { return expect("deliveries", min(int(received.messages.Load()), expected), expected) })
	if err != nil {
		return err
	}
	return errors.Join(
		expect("deliveries", int(received.messages.Load()), expected),
		expect("delivered bytes", int(received.bytes.Load()), expected*t.payloads.size()),
	)
}
