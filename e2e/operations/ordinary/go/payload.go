package main

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"sync/atomic"
)

const numberBytes = 8

var noise = must(io.ReadAll(randomBytes(0, 2*mib)))

// randomBytes is the same for the same seed.
func randomBytes(seed byte, size int) io.Reader {
	return io.LimitReader(rand.NewChaCha8([32]byte{seed}), int64(size))
}

func filler(number, size int) []byte {
	const stride = 4099
	return noise[number*stride%mib:][:size-numberBytes]
}

// payload is a number followed by incompressible bytes that depend on it.
func payload(number, size int) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, size), uint64(number)), filler(number, size)...)
}

// numberOf verifies every byte of a payload.
func numberOf(data []byte, size int) int {
	expectEqual("payload size", len(data), size)
	number := int(binary.BigEndian.Uint32(data[4:]))
	if binary.BigEndian.Uint32(data) != 0 || !bytes.Equal(data[numberBytes:], filler(number, size)) {
		fail("payload %d is corrupt", number)
	}
	return number
}

// sequence verifies that one receiver gets payloads 0, 1 and so on, and adds each to a total.
func sequence(size int, total *counter) func([]byte) {
	next := 0
	return func(data []byte) {
		expectEqual("next payload", numberOf(data, size), next)
		next++
		total.Add(1)
	}
}

// tally verifies that each payload arrives once, in any order.
type tally struct {
	size  int
	seen  []atomic.Bool
	total counter
}

func newTally(count, size int) *tally { return &tally{size: size, seen: make([]atomic.Bool, count)} }

func (t *tally) add(data []byte) {
	if number := numberOf(data, t.size); number >= len(t.seen) || t.seen[number].Swap(true) {
		fail("payload %d arrived more often than it was sent", number)
	}
	t.total.Add(1)
}

func (t *tally) await(what string) { t.total.await(what, len(t.seen)) }
