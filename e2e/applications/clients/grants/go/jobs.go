package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var newValue = []byte("new")

func text(data []byte) string {
	return strings.TrimSpace(string(data))
}

func run(ctx context.Context, nc *nats.Conn, job string, args []string) ([]string, error) {
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, err
	}
	switch job {
	case "subscribe":
		_, err := nc.SubscribeSync(args[0])
		return nil, err
	case "send":
		return nil, nc.PublishRequest(args[0], args[1], []byte(args[2]))
	case "request":
		return request(ctx, nc, args[0], args[1], args[2:])
	case "publish":
		ack, err := js.Publish(ctx, args[0], newValue)
		if err != nil {
			return nil, err
		}
		return []string{ack.Stream}, nil
	case "publish-async":
		return publishAsync(ctx, js, args[0])
	case "pull":
		consumer, err := js.Consumer(ctx, args[0], args[1])
		if err != nil {
			return nil, err
		}
		return pull(ctx, consumer, args[2])
	case "push":
		consumer, err := js.PushConsumer(ctx, args[0], args[1])
		if err != nil {
			return nil, err
		}
		return consume(ctx, func(handler jetstream.MessageHandler) (jetstream.ConsumeContext, error) {
			return consumer.Consume(handler)
		})
	case "kv":
		bucket, err := js.KeyValue(ctx, args[0])
		if err != nil {
			return nil, err
		}
		return useBucket(ctx, bucket, args[1], args[2:])
	}
	return nil, fmt.Errorf("unknown job %s", job)
}

func request(ctx context.Context, nc *nats.Conn, subject, payload string, header []string) ([]string, error) {
	message := nats.NewMsg(subject)
	message.Data = []byte(payload)
	if len(header) > 0 {
		message.Header.Set(header[0], header[1])
	}
	reply, err := nc.RequestMsgWithContext(ctx, message)
	if err != nil {
		return nil, err
	}
	if status := reply.Header.Get("Status"); status != "" {
		return nil, fmt.Errorf("%s %s", status, reply.Header.Get("Description"))
	}
	return []string{text(reply.Data)}, nil
}

func publishAsync(ctx context.Context, js jetstream.JetStream, subject string) ([]string, error) {
	future, err := js.PublishAsync(subject, newValue)
	if err != nil {
		return nil, err
	}
	select {
	case ack := <-future.Ok():
		return []string{ack.Stream}, nil
	case err := <-future.Err():
		return nil, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func pull(ctx context.Context, consumer jetstream.Consumer, action string) ([]string, error) {
	switch action {
	case "info":
		info, err := consumer.Info(ctx)
		if err != nil {
			return nil, err
		}
		return []string{info.Name}, nil
	case "fetch":
		batch, err := consumer.Fetch(2)
		if err != nil {
			return nil, err
		}
		var seen []string
		for message := range batch.Messages() {
			seen = append(seen, text(message.Data()))
			if err := message.DoubleAck(ctx); err != nil {
				return nil, err
			}
		}
		return seen, batch.Error()
	case "consume":
		return consume(ctx, func(handler jetstream.MessageHandler) (jetstream.ConsumeContext, error) {
			return consumer.Consume(handler)
		})
	case "nak":
		var seen []string
		for _, settle := range []func(jetstream.Msg) error{jetstream.Msg.Nak, jetstream.Msg.Term} {
			message, err := consumer.Next()
			if err != nil {
				return nil, err
			}
			seen = append(seen, text(message.Data()))
			if err := message.InProgress(); err != nil {
				return nil, err
			}
			if err := settle(message); err != nil {
				return nil, err
			}
		}
		return seen, nil
	}
	return nil, fmt.Errorf("unknown action %s", action)
}

func consume(ctx context.Context, start func(jetstream.MessageHandler) (jetstream.ConsumeContext, error)) ([]string, error) {
	var seen []string
	finished := make(chan error, 1)
	running, err := start(func(message jetstream.Msg) {
		seen = append(seen, text(message.Data()))
		if err := message.Ack(); err != nil || text(message.Data()) == "last" {
			finished <- err
		}
	})
	if err != nil {
		return nil, err
	}
	defer running.Stop()
	select {
	case err := <-finished:
		return seen, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func useBucket(ctx context.Context, bucket jetstream.KeyValue, action string, args []string) ([]string, error) {
	if action == "open" {
		status, err := bucket.Status(ctx)
		if err != nil {
			return nil, err
		}
		return []string{status.Bucket()}, nil
	}
	key := args[0]
	switch action {
	case "get":
		entry, err := bucket.Get(ctx, key)
		if err != nil {
			return nil, err
		}
		return []string{text(entry.Value())}, nil
	case "put":
		_, err := bucket.Put(ctx, key, newValue)
		return nil, err
	case "create":
		_, err := bucket.Create(ctx, key, newValue)
		return nil, err
	case "update":
		revision, err := strconv.ParseUint(args[1], 10, 64)
		if err != nil {
			return nil, err
		}
		_, err = bucket.Update(ctx, key, newValue, revision)
		return nil, err
	case "delete":
		return nil, bucket.Delete(ctx, key)
	case "purge":
		return nil, bucket.Purge(ctx, key)
	case "watch":
		return watch(ctx, bucket, key)
	case "history":
		entries, err := bucket.History(ctx, key)
		var values []string
		for _, entry := range entries {
			values = append(values, text(entry.Value()))
		}
		return values, err
	case "keys":
		return listKeys(ctx, bucket, key)
	}
	return nil, fmt.Errorf("unknown action %s", action)
}

func watch(ctx context.Context, bucket jetstream.KeyValue, pattern string) ([]string, error) {
	watcher, err := bucket.Watch(ctx, pattern)
	if err != nil {
		return nil, err
	}
	var seen []string
	for entry := range watcher.Updates() {
		if entry == nil || entry.Operation() != jetstream.KeyValuePut {
			continue
		}
		seen = append(seen, text(entry.Value()))
		if len(seen) == 1 {
			fmt.Println("watching")
		}
		if text(entry.Value()) == "last" {
			break
		}
	}
	return seen, watcher.Stop()
}

func listKeys(ctx context.Context, bucket jetstream.KeyValue, pattern string) ([]string, error) {
	if pattern == ">" {
		return bucket.Keys(ctx)
	}
	lister, err := bucket.ListKeysFiltered(ctx, pattern)
	if err != nil {
		return nil, err
	}
	var keys []string
	for key := range lister.Keys() {
		keys = append(keys, key)
	}
	return keys, nil
}
