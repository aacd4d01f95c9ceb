package main

import (
	"maps"
	"time"

	"github.com/nats-io/nats.go"
)

func legacyCalls(nc *nats.Conn) []call {
	js := must(nc.JetStream(nats.MaxWait(time.Minute)))
	stream := func(own metadata) *nats.StreamConfig {
		return &nats.StreamConfig{Name: "EVENTS", Subjects: []string{"events.>"}, Metadata: own}
	}
	consumer := func(own metadata) *nats.ConsumerConfig {
		return &nats.ConsumerConfig{Durable: "worker", AckPolicy: nats.AckExplicitPolicy, Metadata: own}
	}
	return []call{
		{"stream create", func(own metadata) error { return errorOf(js.AddStream(stream(own))) }},
		{"stream update", func(own metadata) error { return errorOf(js.UpdateStream(stream(own))) }},
		{"stream get-then-update", func(own metadata) error {
			info, err := js.StreamInfo("EVENTS")
			if err != nil {
				return err
			}
			maps.Copy(info.Config.Metadata, own)
			return errorOf(js.UpdateStream(&info.Config))
		}},
		{"consumer create", func(own metadata) error { return errorOf(js.AddConsumer("JOBS", consumer(own))) }},
		{"consumer subscribe", func(metadata) error { return errorOf(js.PullSubscribe("", "worker", nats.BindStream("JOBS"))) }},
		{"consumer update", func(own metadata) error { return errorOf(js.UpdateConsumer("JOBS", consumer(own))) }},
		{"consumer get-then-update", func(own metadata) error {
			info, err := js.ConsumerInfo("JOBS", "worker")
			if err != nil {
				return err
			}
			maps.Copy(info.Config.Metadata, own)
			return errorOf(js.UpdateConsumer("JOBS", &info.Config))
		}},
		{"bucket create", func(metadata) error { return errorOf(js.CreateKeyValue(&nats.KeyValueConfig{Bucket: "flags"})) }},
		{"store create", func(own metadata) error {
			return errorOf(js.CreateObjectStore(&nats.ObjectStoreConfig{Bucket: "files", Metadata: own}))
		}},
	}
}
