package main

import (
	"os"
	"time"

	"github.com/nats-io/nats.go"
)

func connect(onClose func()) (*nats.Conn, error) {
	options := []nats.Option{
		nats.Name("bookshop"),
		nats.UserCredentials(os.Getenv("NATS_CREDS")), // read at every reconnect
		nats.MaxReconnects(-1),
		nats.PingInterval(5 * time.Second),
		nats.IgnoreAuthErrorAbort(), // new credentials may still be on their way
		nats.ClosedHandler(func(*nats.Conn) { onClose() }),
	}
	ca := os.Getenv("NATS_CA")
	if _, err := os.Stat(ca); err == nil { // absent with plaintext or a public CA
		options = append(options, nats.RootCAs(ca))
	}
	return nats.Connect(os.Getenv("NATS_URL"), options...)
}
