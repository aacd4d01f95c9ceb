package main

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func publish(ctx context.Context, js jetstream.JetStream, id string, order []byte) (*jetstream.PubAck, error) {
	deadline := time.Now().Add(time.Minute) // within the stream's duplicate window
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		ack, err := js.Publish(attempt, "orders.placed", order, jetstream.WithMsgID(id))
		cancel()
		var refusal *jetstream.APIError
		final := errors.As(err, &refusal) && refusal.Code != 429 && refusal.Code != 503
		if err == nil || final || ctx.Err() != nil || time.Now().After(deadline) {
			return ack, err
		}
		log.Printf("retrying %s: %v", id, err)
		time.Sleep(pause)
	}
}
