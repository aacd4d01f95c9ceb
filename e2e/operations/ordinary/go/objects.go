package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/nats-io/nats.go/jetstream"
)

// digest is the length and checksum of all that a reader has.
func digest(reader io.Reader) string {
	hash := crc32.NewIEEE()
	length := must(io.Copy(hash, reader))
	return fmt.Sprintf("%d bytes with CRC %08x", length, hash.Sum32())
}

func objectCLI() {
	original := must(os.Create(filepath.Join(*directory, "original")))
	expected := digest(io.TeeReader(randomBytes(1, byLimit(150, 300)*mib), original))
	check(original.Close())

	cli("object", "add", "FILES", "--replicas", fmt.Sprint(len(urls)))
	c := connect(0)
	c.awaitSubjects("OBJ_FILES")
	cli("object", "put", "FILES", "original", "--no-progress")
	c.awaitReplicas("OBJ_FILES")
	cli("object", "get", "FILES", "original", "--output", "copy", "--no-progress")
	expectEqual("the copy", digest(must(os.Open(filepath.Join(*directory, "copy")))), expected)
}

func objectsParallel() {
	const count, size = 8, 12 * mib
	clients := connectMany(count)
	must(clients[0].js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "FILES", Replicas: len(urls)}))
	clients[0].awaitSubjects("OBJ_FILES")
	parallel(count, func(i int) {
		store, name := must(clients[i].js.ObjectStore(ctx, "FILES")), fmt.Sprint("file", i)
		must(store.Put(ctx, jetstream.ObjectMeta{Name: name}, randomBytes(byte(i), size)))
	})
	clients[0].awaitReplicas("OBJ_FILES")
	parallel(count, func(i int) {
		store, name := must(clients[i].js.ObjectStore(ctx, "FILES")), fmt.Sprint("file", i)
		expectEqual(name, digest(must(store.Get(ctx, name))), digest(randomBytes(byte(i), size)))
	})
}

// interrupted reads its source, and runs an action beside the reader once a number of bytes has been read.
type interrupted struct {
	source io.Reader
	after  int
	action func()
}

func (r *interrupted) Read(buffer []byte) (int, error) {
	n, err := r.source.Read(buffer)
	if r.after > 0 && r.after <= n {
		go r.action()
	}
	r.after -= n
	return n, err
}

func objectsAcrossStepDowns() {
	const size = 48 * mib
	admin, clients := connect(0), connectMany(len(urls))
	must(admin.js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "FILES", Replicas: len(urls)}))
	admin.awaitSubjects("OBJ_FILES")
	for round := range 3 {
		successor, moved := (admin.leaderOf("OBJ_FILES")+1)%len(urls), make(chan struct{})
		stepDown := sync.OnceFunc(func() {
			admin.moveLeader("OBJ_FILES", successor)
			close(moved)
		})
		parallel(len(clients), func(i int) {
			store := must(clients[i].js.ObjectStore(ctx, "FILES"))
			content := &interrupted{randomBytes(byte(i), size), (1 + 4*round) * mib, stepDown}
			upload, cancel := context.WithTimeout(ctx, 12*requestTimeout())
			defer cancel()
			must(store.Put(upload, jetstream.ObjectMeta{Name: fmt.Sprint("file", i)}, content))
		})
		<-moved
		admin.awaitReplicas("OBJ_FILES")
		parallel(len(clients), func(i int) {
			store, name := must(clients[i].js.ObjectStore(ctx, "FILES")), fmt.Sprint("file", i)
			expectEqual(name, digest(must(store.Get(ctx, name))), digest(randomBytes(byte(i), size)))
		})
	}
}

func backupCLI() {
	const count, size = 3072, 16 * kib
	c := connect(0)
	c.createStream(streamConfig("S"))
	c.fill(count, numbered("S", size))
	cli("backup", "stream", "S", "backup", "--no-progress")
	check(c.js.DeleteStream(ctx, "S"))
	cli("backup", "restore", "stream", "backup", "--no-progress")
	c.leaderOf("S")
	expectSequence(must(c.js.Stream(ctx, "S")), count, size)
}
