package main

import (
	"context"
	"maps"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func currentCalls(nc *nats.Conn) []call {
	js := must(jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute)))
	ctx := context.Background()
	stream := func(own metadata) jetstream.StreamConfig {
		return jetstream.StreamConfig{Name: "EVENTS", Subjects: []string{"events.>"}, Metadata: own}
	}
	consumer := func(own metadata) jetstream.ConsumerConfig {
		return jetstream.ConsumerConfig{Durable: "worker", Metadata: own}
	}
	store := func(own metadata) jetstream.ObjectStoreConfig {
		return jetstream.ObjectStoreConfig{Bucket: "files", Metadata: own}
	}
	calls := []call{
		{"stream create", func(own metadata) error { return errorOf(js.CreateStream(ctx, stream(own))) }},
		{"stream update", func(own metadata) error { return errorOf(js.UpdateStream(ctx, stream(own))) }},
		{"stream create-or-update", func(own metadata) error { return errorOf(js.CreateOrUpdateStream(ctx, stream(own))) }},
		{"stream get-then-update", func(own metadata) error {
			found, err := js.Stream(ctx, "EVENTS")
			if err != nil {
				return err
			}
			config := found.CachedInfo().Config
			maps.Copy(config.Metadata, own)
			return errorOf(js.UpdateStream(ctx, config))
		}},
		{"consumer create", func(own metadata) error { return errorOf(js.CreateConsumer(ctx, "JOBS", consumer(own))) }},
		{"consumer update", func(own metadata) error { return errorOf(js.UpdateConsumer(ctx, "JOBS", consumer(own))) }},
		{"consumer create-or-update", func(own metadata) error {
			return errorOf(js.CreateOrUpdateConsumer(ctx, "JOBS", consumer(own)))
		}},
		{"consumer get-then-update", func(own metadata) error {
			found, err := js.Consumer(ctx, "JOBS", "worker")
			if err != nil {
				return err
			}
			config := found.CachedInfo().Config
			maps.Copy(config.Metadata, own)
			return errorOf(js.UpdateConsumer(ctx, "JOBS", config))
		}},
		{"store create", func(own metadata) error { return errorOf(js.CreateObjectStore(ctx, store(own))) }},
		{"store update", func(own metadata) error { return errorOf(js.UpdateObjectStore(ctx, store(own))) }},
		{"store create-or-update", func(own metadata) error { return errorOf(js.CreateOrUpdateObjectStore(ctx, store(own))) }},
	}
	calls = append(calls, bucketCalls(js, "bucket", "flags", 0)...)
	return append(calls, bucketCalls(js, "locks", "locks", time.Minute)...)
}

func bucketCalls(js jetstream.JetStream, asset, name string, markerTTL time.Duration) []call {
	ctx := context.Background()
	bucket := func(own metadata) jetstream.KeyValueConfig {
		return jetstream.KeyValueConfig{Bucket: name, LimitMarkerTTL: markerTTL, Metadata: own}
	}
	return []call{
		{asset + " create", func(own metadata) error { return errorOf(js.CreateKeyValue(ctx, bucket(own))) }},
		{asset + " update", func(own metadata) error { return errorOf(js.UpdateKeyValue(ctx, bucket(own))) }},
		{asset + " create-or-update", func(own metadata) error { return errorOf(js.CreateOrUpdateKeyValue(ctx, bucket(own))) }},
		{asset + " get-then-update", func(own metadata) error {
			found, err := js.KeyValue(ctx, name)
			if err != nil {
				return err
			}
			status, err := found.Status(ctx)
			if err != nil {
				return err
			}
			config := status.Config()
			maps.Copy(config.Metadata, own)
			return errorOf(js.UpdateKeyValue(ctx, config))
		}},
	}
}
