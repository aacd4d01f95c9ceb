package main

import (
	"context"
	"os"

	"github.com/nats-io/nats.go/jetstream"
)

func upload(ctx context.Context, covers jetstream.ObjectStore, name, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = covers.Put(ctx, jetstream.ObjectMeta{Name: name}, file)
	return err
}

func download(ctx context.Context, covers jetstream.ObjectStore, name, path string) error {
	return covers.GetFile(ctx, name, path)
}
