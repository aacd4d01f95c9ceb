// Workloads with many streams.

package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const setUpRequestsInFlight = 10

// numberedStream is the configuration of one among many streams.
func (t *trial) numberedStream(number int) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name:     fmt.Sprint("T", number),
		Subjects: []string{fmt.Sprint("t.", number)},
		Replicas: t.replicas,
	}
}

// addStreams keeps that many requests in flight. In a set-up, several let nats-server's elections overlap.
func (t *trial) addStreams(js jetstream.JetStream, streams, inFlight int) error {
	return concurrently(inFlight, func(worker int) error {
		for number := worker; number < streams; number += inFlight {
			if _, err := js.CreateStream(t.ctx, t.numberedStream(number)); err != nil {
				return err
			}
		}
		return nil
	})
}

func createStreams(t *trial) error {
	const totalReplicas = 150
	js, err := t.startCluster()
	if err != nil {
		return err
	}
	streams := t.shrunk(totalReplicas / t.replicas)
	if err := t.measure(streams, func() error { return t.addStreams(js, streams, 1) }); err != nil {
		return err
	}
	return t.expectStored(js, t.numberedStream(streams-1).Name, 0)
}

// slowStreams publishes to the streams in turn at a fixed pace, so the servers are idle for most of the time.
func slowStreams(t *trial) error {
	const (
		streams  = 50
		interval = 5 * time.Millisecond
	)
	messages := t.shrunk(500)
	js, err := t.startCluster()
	if err != nil {
		return err
	}
	if err := t.addStreams(js, streams, setUpRequestsInFlight); err != nil {
		return err
	}
	return t.measure(messages, func() error {
		pace := time.Tick(interval)
		return repeat(messages, func(number int) error {
			<-pace
			ack, err := js.Publish(t.ctx, t.numberedStream(number % streams).Subjects[0], t.payloads.at(number))
			if err != nil {
				return err
			}
			return expect("the acknowledged sequence", int(ack.Sequence), number/streams+1)
		})
	})
}

// monitoring gets one page from a server with many streams and clients.
type monitoring struct {
	path     string
	requests int
	// Text that every response has.
	expected string
}

func (w monitoring) run(t *trial) error {
	const (
		streams = 300
		clients = 200
	)
	address, err := freeAddress()
	if err != nil {
		return err
	}
	server, err := t.startStore(fmt.Sprintf("http: %q", address))
	if err != nil {
		return err
	}
	js, err := t.connectJetStream(server)
	if err != nil {
		return err
	}
	if err := t.addStreams(js, streams, setUpRequestsInFlight); err != nil {
		return err
	}
	if _, err := t.connectMany(clients, server.address); err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(t.ctx, http.MethodGet, "http://"+address+w.path, nil)
	if err != nil {
		return err
	}
	var page bytes.Buffer
	get := func(int) error {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		page.Reset()
		_, err = io.Copy(&page, response.Body)
		if err := errors.Join(err, expect("the status", response.StatusCode, http.StatusOK)); err != nil {
			return err
		}
		if !bytes.Contains(page.Bytes(), []byte(w.expected)) {
			return fmt.Errorf("%s lacks %s", w.path, w.expected)
		}
		return nil
	}
	requests := t.shrunk(w.requests)
	return t.measure(requests, func() error { return repeat(requests, get) })
}
