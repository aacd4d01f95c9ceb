package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"
)

func restock(ctx context.Context, stock jetstream.KeyValue, book string, copies int) error {
	for range 20 {
		entry, err := stock.Get(ctx, book)
		if errors.Is(err, jetstream.ErrKeyNotFound) {
			_, err = stock.Create(ctx, book, []byte(strconv.Itoa(copies)))
		} else if err == nil {
			var count int
			if count, err = strconv.Atoi(string(entry.Value())); err == nil {
				_, err = stock.Update(ctx, book, []byte(strconv.Itoa(count+copies)), entry.Revision())
			}
		}
		if !errors.Is(err, jetstream.ErrKeyExists) && !errors.Is(err, jetstream.ErrKeyRevisionMismatch) {
			return err
		}
	}
	return fmt.Errorf("too many concurrent updates of %s", book)
}

func watch(ctx context.Context, stock jetstream.KeyValue) error {
	watcher, err := stock.WatchAll(ctx, jetstream.IgnoreDeletes())
	if err != nil {
		return err
	}
	for entry := range watcher.Updates() {
		if entry != nil { // nil follows the initial values
			fmt.Println(entry.Key(), string(entry.Value()))
		}
	}
	return nil
}
