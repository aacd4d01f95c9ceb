// Workers that fail at random, on nats.go. ../README.md describes the arguments and the journal.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	batch   = 3
	timeout = time.Second
	delay   = 200 * time.Millisecond
)

type worker struct {
	number    int
	urls      string
	reactions []string
	random    *rand.Rand
}

func main() {
	count, countErr := strconv.Atoi(os.Args[2])
	seed, seedErr := strconv.ParseUint(os.Args[3], 10, 64)
	if countErr != nil || seedErr != nil {
		log.Fatal("usage: workers URLS COUNT SEED REACTIONS")
	}
	for number := range count {
		w := worker{number, os.Args[1], strings.Split(os.Args[4], ","), rand.New(rand.NewPCG(seed, uint64(number)))}
		go func() {
			for {
				if err := w.session(); err != nil {
					fmt.Println("error", w.number, err)
					time.Sleep(delay)
				}
			}
		}()
	}
	select {}
}

// session works on one connection, until the worker decides to disconnect.
func (w worker) session() error {
	connection, err := nats.Connect(w.urls, nats.MaxReconnects(-1), nats.ReconnectWait(delay))
	if err != nil {
		return err
	}
	defer connection.Close()
	js, err := jetstream.New(connection)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	consumer, err := js.Consumer(ctx, "ORDERS", "workers")
	if err != nil {
		return err
	}
	for {
		fmt.Println("pull", w.number)
		messages, err := consumer.Fetch(batch, jetstream.FetchMaxWait(timeout))
		if err != nil {
			return err
		}
		for message := range messages.Messages() {
			reaction := w.reactions[w.random.IntN(len(w.reactions))]
			fmt.Println(reaction, w.number, string(message.Data()))
			switch reaction {
			case "ack":
				err = message.Ack()
			case "nak":
				err = message.Nak()
			case "delay":
				err = message.NakWithDelay(delay)
			case "disconnect":
				return nil
			}
			if err != nil {
				return err
			}
		}
		if err := messages.Error(); err != nil {
			return err
		}
	}
}
