package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func work(ctx context.Context, js jetstream.JetStream, pack func(id int) error) error {
	consumer, err := js.Consumer(ctx, "ORDERS", "packing")
	if err != nil {
		return err
	}
	pulls, err := consumer.Consume(func(msg jetstream.Msg) {
		var order struct{ ID *int }
		if json.Unmarshal(msg.Data(), &order) != nil || order.ID == nil {
			msg.TermWithReason("not an order")
		} else if err := pack(*order.ID); err != nil {
			log.Printf("postponing %d: %v", *order.ID, err)
			msg.NakWithDelay(2 * time.Second)
		} else {
			msg.Ack()
		}
	}, jetstream.PullMaxMessages(10))
	if err != nil {
		return err
	}
	select {
	case <-pulls.Closed():
		return errors.New("the consumer or the connection is gone")
	case <-ctx.Done():
		pulls.Drain() // finishes the messages that have arrived
		<-pulls.Closed()
		return nil
	}
}
