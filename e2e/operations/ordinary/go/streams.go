package main

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// What fill keeps in flight, so that preparing a workload is no burst.
	fillBytes    = 4 * mib
	fillMessages = 2000
	// What a reader asks for at a time. The default of 500 messages would exceed the client's own buffer if they are large.
	pullBytes = 4 * mib
	// Time for an election, before a step-down is requested again.
	stepDownInterval = time.Second
)

// awaitJetStream returns once a stream can be placed on all brokers.
func awaitJetStream() {
	c := connect(0)
	defer c.Close()
	until("JetStream serves", func() error {
		_, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: "PROBE", Replicas: len(urls)})
		return err
	})
	check(c.js.DeleteStream(ctx, "PROBE"))
}

// streamConfig has a replica on each broker, and the subjects NAME and NAME.>.
func streamConfig(name string) jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: name, Subjects: []string{name, name + ".>"}, Replicas: len(urls)}
}

func (c client) createStream(config jetstream.StreamConfig) jetstream.Stream {
	stream := must(c.js.CreateStream(ctx, config))
	if len(config.Subjects) > 0 {
		c.awaitSubjects(config.Name)
	}
	return stream
}

func (c client) createBucket(name string) jetstream.KeyValue {
	bucket := must(c.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, Replicas: len(urls)}))
	c.awaitSubjects("KV_" + name)
	return bucket
}

// awaitSubjects returns once a publish to the stream finds its leader from every broker.
func (c client) awaitSubjects(stream string) {
	c.leaderOf(stream)
	awaitInterest(c.Opts.User)
}

func brokerName(broker int) string { return fmt.Sprint("broker", broker) }

func (c client) leaderOf(name string) int {
	if len(urls) == 1 {
		return 0
	}
	var leader int
	until(name+" has a leader", func() error {
		stream, err := c.js.Stream(ctx, name)
		if err == nil {
			_, err = fmt.Sscanf(stream.CachedInfo().Cluster.Leader, "broker%d", &leader)
		}
		return err
	})
	return leader
}

func (c client) moveLeader(stream string, broker int) {
	request := must(json.Marshal(map[string]any{"placement": map[string]string{"preferred": brokerName(broker)}}))
	var requested time.Time
	var answer []byte
	until(brokerName(broker)+" leads "+stream, func() error {
		if c.leaderOf(stream) == broker {
			return nil
		}
		if time.Since(requested) > stepDownInterval {
			answer = must(c.Request("$JS.API.STREAM.LEADER.STEPDOWN."+stream, request, requestTimeout())).Data
			requested = time.Now()
		}
		return fmt.Errorf("the last step-down was answered with %s", answer)
	})
	awaitInterest(c.Opts.User)
}

// numbered makes the messages with payloads 0, 1 and so on.
func numbered(subject string, size int) func(int) *nats.Msg {
	return func(i int) *nats.Msg { return &nats.Msg{Subject: subject, Data: payload(i, size)} }
}

func awaitAck(future jetstream.PubAckFuture) (*jetstream.PubAck, error) {
	select {
	case ack := <-future.Ok():
		return ack, nil
	case err := <-future.Err():
		return nil, err
	case <-time.After(timeout(stallLimit)):
		return nil, nats.ErrTimeout
	}
}

// publishAsync publishes with at most `window` messages unacknowledged, besides the library's own limit. It stops at the first error,
// and returns how many were acknowledged before it, and how many of those as duplicates.
func (c client) publishAsync(count, window int, message func(int) *nats.Msg) (acked, duplicates int, err error) {
	var futures []jetstream.PubAckFuture
	for sent := 0; acked < count; {
		if sent < count && len(futures) < window {
			// The default of 200 ms would measure the machine's load.
			future, err := c.js.PublishMsgAsync(message(sent), jetstream.WithStallWait(requestTimeout()))
			if err != nil {
				return acked, duplicates, err
			}
			futures, sent = append(futures, future), sent+1
			continue
		}
		ack, err := awaitAck(futures[0])
		if err != nil {
			return acked, duplicates, err
		}
		if ack.Duplicate {
			duplicates++
		}
		futures[0] = nil
		futures, acked = futures[1:], acked+1
	}
	return acked, duplicates, nil
}

// publishAll is publishAsync for messages that must all be accepted. It returns the number of duplicates.
func (c client) publishAll(count, window int, message func(int) *nats.Msg) int {
	acked, duplicates, err := c.publishAsync(count, window, message)
	if err != nil {
		fail("after %d of %d publishes of %s: %v", acked, count, c.Opts.User, err)
	}
	return duplicates
}

func fillWindow(sample *nats.Msg) int { return min(fillMessages, fillBytes/sample.Size()) }

// fill stores messages at the broker's pace.
func (c client) fill(count int, message func(int) *nats.Msg) {
	expectEqual("duplicates", c.publishAll(count, fillWindow(message(0)), message), 0)
}

func awaitMessages(stream jetstream.Stream, count int) {
	awaitValue("messages in "+stream.CachedInfo().Config.Name, count, func() int { return int(must(stream.Info(ctx)).State.Msgs) })
}

// consume needs awaitInterest after the consumer was created, or its first pull may find no responder.
func consume(consumer jetstream.Consumer, handle jetstream.MessageHandler, options ...jetstream.PullConsumeOpt) {
	onError := jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { fail("consuming: %v", err) })
	must(consumer.Consume(handle, append(options, onError)...))
}

// read passes each payload of a stream on, until `total` has counted them all.
func read(stream jetstream.Stream, count int, total *counter, receive func([]byte)) {
	awaitMessages(stream, count)
	// An ordered consumer would hide a lost delivery by starting again.
	config := jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, InactiveThreshold: longTime, Replicas: 1, MemoryStorage: true}
	consumer := must(stream.CreateConsumer(ctx, config))
	awaitInterest("app")
	consume(consumer, func(message jetstream.Msg) { receive(message.Data()) }, jetstream.PullMaxBytes(pullBytes))
	total.await("messages read from "+stream.CachedInfo().Config.Name, count)
}

// expectSequence verifies that a stream holds exactly the payloads 0 to count-1, in order.
func expectSequence(stream jetstream.Stream, count, size int) {
	var total counter
	read(stream, count, &total, sequence(size, &total))
}

// expectSet is expectSequence in any order.
func expectSet(stream jetstream.Stream, count, size int) {
	seen := newTally(count, size)
	read(stream, count, &seen.total, seen.add)
}

// awaitSettled waits until a consumer has delivered everything, and has all acknowledgements.
func awaitSettled(consumer jetstream.Consumer) {
	awaitValue("unsettled messages", 0, func() int {
		info := must(consumer.Info(ctx))
		return int(info.NumPending) + info.NumAckPending
	})
}

// awaitReplicas waits until no replica lags, since any of them may answer a direct get.
func (c client) awaitReplicas(stream string) {
	if len(urls) == 1 {
		return
	}
	within(catchUpLimit, "the replicas of "+stream+" are current", func() error {
		for _, replica := range must(c.js.Stream(ctx, stream)).CachedInfo().Cluster.Replicas {
			if !replica.Current || replica.Lag > 0 {
				return fmt.Errorf("%s lags by %d", replica.Name, replica.Lag)
			}
		}
		return nil
	})
}
