// Runs the jobs of test_grants.py with the Go client. grants_rig.py describes the input and output.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"

	"github.com/nats-io/nats.go"
)

type order struct {
	URL    string
	Creds  string
	Prefix string
	Job    []string
}

type outcome struct {
	Result    []string `json:"result"`
	Error     string   `json:"error"`
	Violation string   `json:"violation"`
}

func main() {
	input := json.NewDecoder(os.Stdin)
	for {
		var next order
		if err := input.Decode(&next); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if err := json.NewEncoder(os.Stdout).Encode(attempt(next)); err != nil {
			log.Fatal(err)
		}
	}
}

func attempt(next order) outcome {
	violated, abandon := context.WithCancel(context.Background())
	defer abandon()
	options := []nats.Option{
		nats.UserCredentials(next.Creds),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			if errors.Is(err, nats.ErrPermissionViolation) {
				abandon()
			}
		}),
	}
	if next.Prefix != "" {
		options = append(options, nats.CustomInboxPrefix(next.Prefix))
	}
	nc, err := nats.Connect(next.URL, options...)
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()

	finished := make(chan outcome, 1)
	go func() {
		result, err := run(violated, nc, next.Job[0], next.Job[1:])
		if err != nil {
			finished <- outcome{Result: []string{}, Error: err.Error()}
		} else {
			finished <- outcome{Result: append([]string{}, result...)}
		}
	}()
	report := outcome{Result: []string{}}
	select {
	case report = <-finished:
	case <-violated.Done():
	}
	if err := nc.Flush(); err != nil {
		log.Fatal(err)
	}
	if err := nc.LastError(); errors.Is(err, nats.ErrPermissionViolation) {
		report.Violation = err.Error()
	}
	return report
}
