package main

import (
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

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
