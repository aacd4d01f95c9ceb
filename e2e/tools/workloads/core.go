// Core NATS workloads of requests, subscriptions and connections.

package main

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
)

func requests(t *trial) error {
	const (
		responderCount = 4
		clientCount    = 16
		subject        = "ask"
	)
	server, err := t.startServer("")
	if err != nil {
		return err
	}
	responders, err := t.connectMany(responderCount, server.address)
	if err != nil {
		return err
	}
	echo := func(request *nats.Msg) {
		if err := request.Respond(request.Data); err != nil {
			t.abort(err)
		}
	}
	for _, responder := range responders {
		_, err := responder.QueueSubscribe(subject, "q", echo)
		if err := errors.Join(err, responder.Flush()); err != nil {
			return err
		}
	}
	clients, err := t.connectMany(clientCount, server.address)
	if err != nil {
		return err
	}
	each := t.count(volume{messages: 32_000, mib: 200}) / clientCount
	return t.measure(each*clientCount, func() error {
		return concurrently(clientCount, func(client int) error {
			return repeat(each, func(number int) error {
				response, err := clients[client].RequestWithContext(t.ctx, subject, t.payloads.at(number))
				if err != nil {
					return err
				}
				return t.payloads.check(number, response.Data)
			})
		})
	})
}

// An operation of subscriptionChurn is one subscription and its end.
func subscriptionChurn(t *trial) error {
	const waves = 10
	waveSize := t.shrunk(10_000)
	server, err := t.startServer("")
	if err != nil {
		return err
	}
	client, err := t.connect(server.address)
	if err != nil {
		return err
	}
	subscriptions := make([]*nats.Subscription, waveSize)
	wave := func(wave int) error {
		err := repeat(waveSize, func(number int) (err error) {
			subscriptions[number], err = client.ChanSubscribe(fmt.Sprintf("user.%d.%d.*", wave, number), make(chan *nats.Msg))
			return err
		})
		if err != nil {
			return err
		}
		return repeat(waveSize, func(number int) error { return subscriptions[number].Unsubscribe() })
	}
	err = t.measure(waves*waveSize, func() error {
		return errors.Join(repeat(waves, wave), client.FlushWithContext(t.ctx))
	})
	if err := errors.Join(err, client.LastError()); err != nil {
		return err
	}
	_, err = client.RequestWithContext(t.ctx, "user.0.0.gone", nil)
	return expect("the result of a request to an ended subscription", err, nats.ErrNoResponders)
}

// An operation of connectionChurn is one TLS handshake and login.
func connectionChurn(t *trial) error {
	const workers = 4
	each := t.shrunk(200)
	login := fmt.Sprintf("authorization { user: a, password: p, timeout: %.0f }", connectTimeout.Seconds())
	server, trust, err := t.startTLSServer(login)
	if err != nil {
		return err
	}
	return t.measure(workers*each, func() error {
		return concurrently(workers, func(int) error {
			return repeat(each, func(int) error {
				client, err := dial(server.address, trust, nats.UserInfo("a", "p"))
				if err != nil {
					return err
				}
				defer client.Close()
				_, err = client.TLSConnectionState()
				return err
			})
		})
	})
}
