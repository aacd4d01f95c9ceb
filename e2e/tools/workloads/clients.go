// Connects NATS clients, which close when the trial ends.

package main

import (
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	connectTimeout      = 20 * time.Second
	asyncPublishesLimit = 1024
)

func dial(url string, options ...nats.Option) (*nats.Conn, error) {
	return nats.Connect(url, slices.Concat(options, []nats.Option{nats.Timeout(connectTimeout), nats.NoReconnect()})...)
}

func (t *trial) connect(url string, options ...nats.Option) (*nats.Conn, error) {
	client, err := dial(url, options...)
	if err != nil {
		return nil, err
	}
	t.closers = append(t.closers, client.Close)
	return client, nil
}

func (t *trial) connectMany(count int, url string, options ...nats.Option) ([]*nats.Conn, error) {
	clients := make([]*nats.Conn, count)
	return clients, repeat(count, func(number int) (err error) {
		clients[number], err = t.connect(url, options...)
		return err
	})
}

func (t *trial) connectJetStream(to *server) (jetstream.JetStream, error) {
	client, err := t.connect(to.address)
	if err != nil {
		return nil, err
	}
	return jetstream.New(client, jetstream.WithPublishAsyncMaxPending(asyncPublishesLimit))
}

func (t *trial) connectManyJetStream(count int, to *server) ([]jetstream.JetStream, error) {
	clients := make([]jetstream.JetStream, count)
	return clients, repeat(count, func(number int) (err error) {
		clients[number], err = t.connectJetStream(to)
		return err
	})
}
