package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	password = "secret"
	// How many clients connect, or make API requests, at a time.
	setupWorkers = 16
)

// Without a deadline in the context, the library applies its default timeouts.
var ctx = context.Background()

type client struct {
	*nats.Conn
	js jetstream.JetStream
}

// dial connects to a broker, whose number wraps around. An asynchronous error or a disconnect fails the workload, unless an option
// replaces that handler.
func dial(user string, broker int, options ...nats.Option) (client, error) {
	defaults := []nats.Option{
		nats.UserInfo(user, password),
		nats.Timeout(timeout(nats.DefaultTimeout)),
		nats.NoCallbacksAfterClientClose(),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			fail("a client of %s got an error: %v", user, err)
		}),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { fail("a client of %s was disconnected: %v", user, err) }),
	}
	if *caFile != "" {
		defaults = append(defaults, nats.Secure(tlsConfig()))
	}
	conn, err := nats.Connect(urls[broker%len(urls)], append(defaults, options...)...)
	if err != nil {
		return client{}, err
	}
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(requestTimeout()))
	return client{conn, js}, err
}

func connect(broker int, options ...nats.Option) client { return must(dial("app", broker, options...)) }

// connectMany spreads clients over the brokers.
func connectMany(count int) []client {
	clients := make([]client, count)
	pooled(setupWorkers, count, func(i int) { clients[i] = connect(i) })
	return clients
}

func (c client) flush() { check(c.FlushTimeout(timeout(stallLimit))) }

func (c client) listen(subject string, receive func([]byte)) {
	must(c.Subscribe(subject, func(message *nats.Msg) { receive(message.Data) }))
	c.flush()
}

func echo(request *nats.Msg) { check(request.Respond(request.Data)) }

// expectEcho makes a request that must be answered with its own payload.
func (c client) expectEcho(subject string, number, size int) {
	answer, err := c.Request(subject, payload(number, size), requestTimeout())
	if err != nil {
		fail("request %d of %s on %s: %v", number, c.Opts.User, subject, err)
	}
	expectEqual("echoed payload", numberOf(answer.Data, size), number)
}

// awaitInterest returns once every broker knows the subscriptions that the user's clients have flushed. A route keeps their order, so
// it is enough that a later one is known.
func awaitInterest(user string) {
	if len(urls) == 1 {
		return
	}
	var clients []client
	var subjects []string
	for broker := range urls {
		c, subject := must(dial(user, broker)), nats.NewInbox()
		defer c.Close()
		must(c.Subscribe(subject, echo))
		clients, subjects = append(clients, c), append(subjects, subject)
	}
	for _, c := range clients {
		for _, subject := range subjects {
			until("subscriptions have reached all brokers", func() error {
				_, err := c.Request(subject, nil, requestTimeout())
				return err
			})
		}
	}
}

// cli runs the nats CLI, without the contexts and NATS_ variables of whoever runs the suite.
func cli(arguments ...string) {
	global := []string{"--server", urls[0], "--user", "app", "--password", password, "--timeout", requestTimeout().String()}
	command := exec.Command(*cliProgram, append(global, arguments...)...)
	command.Dir, command.Env = *directory, []string{"HOME=" + *directory}
	if output, err := command.CombinedOutput(); err != nil {
		const shownBytes = 200
		fail("nats %s %s: %v: %s", arguments[0], arguments[1], err, output[max(0, len(output)-shownBytes):])
	}
}

// control has the suite execute a command, and waits until it is done. The standard input is a socket to it.
func control(command string) {
	must(os.Stdin.WriteString(command))
	must(os.Stdin.Read(make([]byte, 1)))
}

func stopBroker(broker int) { control(fmt.Sprint("stop ", broker)) }

// startBrokers returns once all brokers are healthy.
func startBrokers() { control("start") }
