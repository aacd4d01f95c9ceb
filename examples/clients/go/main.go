// The bookshop runs the examples of docs/develop/applications.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var errUsage = errors.New("usage: publish ID JSON | work DIR | restock BOOK COPIES... | watch | upload NAME FILE | download NAME FILE | serve")

func main() {
	log.SetFlags(0)
	if len(os.Args) < 2 {
		log.Fatal(errUsage)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	closed := make(chan struct{})
	nc, err := connect(func() { close(closed) })
	if err != nil {
		log.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- run(ctx, nc, os.Args[1], os.Args[2:]) }()
	select {
	case <-closed:
		log.Fatal("connection closed: ", nc.LastError())
	case err := <-done:
		if err := errors.Join(err, nc.Drain()); err != nil {
			log.Fatal(err)
		}
		<-closed
	}
}

func run(ctx context.Context, nc *nats.Conn, command string, args []string) error {
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	switch {
	case command == "publish" && len(args) == 2:
		ack, err := publish(ctx, js, args[0], []byte(args[1]))
		if err == nil {
			fmt.Println("stored as", ack.Sequence)
		}
		return err
	case command == "work" && len(args) == 1:
		return work(ctx, js, func(id int) error {
			return os.WriteFile(filepath.Join(args[0], strconv.Itoa(id)), []byte("packed\n"), 0o644)
		})
	case command == "restock" && len(args) >= 2, command == "watch" && len(args) == 0:
		stock, err := js.KeyValue(ctx, "stock")
		if err != nil {
			return err
		}
		if command == "watch" {
			return watch(ctx, stock)
		}
		return restockAll(ctx, stock, args[0], args[1:])
	case (command == "upload" || command == "download") && len(args) == 2:
		covers, err := js.ObjectStore(ctx, "covers")
		if err != nil {
			return err
		}
		if command == "upload" {
			return upload(ctx, covers, args[0], args[1])
		}
		return download(ctx, covers, args[0], args[1])
	case command == "serve" && len(args) == 0:
		if err := serve(nc, map[string]string{"dune": "9.90"}); err != nil {
			return err
		}
		<-ctx.Done()
		return nil
	}
	return errUsage
}

// restockAll books the deliveries concurrently, as several pods would.
func restockAll(ctx context.Context, stock jetstream.KeyValue, book string, deliveries []string) error {
	errs := make([]error, len(deliveries))
	var group sync.WaitGroup
	for i, delivery := range deliveries {
		group.Go(func() {
			var copies int
			if copies, errs[i] = strconv.Atoi(delivery); errs[i] == nil {
				errs[i] = restock(ctx, stock, book, copies)
			}
		})
	}
	group.Wait()
	return errors.Join(errs...)
}
