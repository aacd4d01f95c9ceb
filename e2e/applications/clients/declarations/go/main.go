// Declares streams, consumers, buckets and object stores with the Go client. declarations_rig.py describes the input and output.
//
// The argument "legacy" selects the API of the package nats instead of that of the package jetstream.
package main

import (
	"encoding/json"
	"io"
	"log"
	"os"
	"slices"

	"github.com/nats-io/nats.go"
)

type metadata = map[string]string

type call struct {
	name string
	run  func(metadata) error
}

// errorOf drops the result of a call.
func errorOf[T any](_ T, err error) error { return err }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func write(value any) {
	if err := json.NewEncoder(os.Stdout).Encode(value); err != nil {
		log.Fatal(err)
	}
}

func main() {
	nc := must(nats.Connect(os.Getenv("NATS_URL"), nats.UserCredentials(os.Getenv("NATS_CREDS"))))
	defer nc.Close()
	calls := currentCalls(nc)
	if slices.Contains(os.Args[1:], "legacy") {
		calls = legacyCalls(nc)
	}
	var names []string
	for _, call := range calls {
		names = append(names, call.name)
	}
	write(names)

	input := json.NewDecoder(os.Stdin)
	for {
		var next struct {
			Call     string
			Metadata metadata
		}
		if err := input.Decode(&next); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if err := calls[slices.Index(names, next.Call)].run(next.Metadata); err != nil {
			write(err.Error())
		} else {
			write("")
		}
	}
}
