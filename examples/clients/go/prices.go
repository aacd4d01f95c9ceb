package main

import (
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"
)

func serve(nc *nats.Conn, prices map[string]string) error {
	service, err := micro.AddService(nc, micro.Config{Name: "prices", Version: "1.0.0"})
	if err != nil {
		return err
	}
	return service.AddGroup("prices").AddEndpoint("quote", micro.HandlerFunc(func(request micro.Request) {
		if price, ok := prices[string(request.Data())]; ok {
			request.Respond([]byte(price))
		} else {
			request.Error("404", "no such book", nil)
		}
	}))
}
