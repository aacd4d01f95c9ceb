// Workloads of a key-value bucket.

package main

import (
	"context"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	bucketName   = "B"
	bucketStream = "KV_" + bucketName
	// They share one connection.
	bucketWorkers = 8
	hotKeys       = 500
)

type bucket struct {
	jetstream.KeyValue
	leader leader
}

func (t *trial) startBucket() (bucket, error) {
	js, err := t.startCluster()
	if err != nil {
		return bucket{}, err
	}
	if _, err := js.CreateKeyValue(t.ctx, jetstream.KeyValueConfig{Bucket: bucketName, Replicas: t.replicas}); err != nil {
		return bucket{}, err
	}
	leader, err := t.findLeader(js, bucketStream)
	if err != nil {
		return bucket{}, err
	}
	handle, err := leader.js.KeyValue(t.ctx, bucketName)
	return bucket{KeyValue: handle, leader: leader}, err
}

func keyName(number int) string {
	return "k." + strconv.Itoa(number)
}

// put writes that many values to the keys in turn.
func (t *trial) put(to bucket, values, keys int) error {
	return concurrently(bucketWorkers, func(worker int) error {
		for number := worker; number < values; number += bucketWorkers {
			if _, err := to.Put(t.ctx, keyName(number%keys), t.payloads.at(number)); err != nil {
				return err
			}
		}
		return nil
	})
}

func putKeys(t *trial) error {
	bucket, err := t.startBucket()
	if err != nil {
		return err
	}
	values := t.countPerReplica(volume{messages: 15_000, mib: 90})
	if err := t.measure(values, func() error { return t.put(bucket, values, hotKeys) }); err != nil {
		return err
	}
	return t.expectStored(bucket.leader.js, bucketStream, values)
}

func getKeys(t *trial) error {
	// It has no factor in common with the number of keys, so every key is read.
	const stride = 7
	bucket, err := t.startBucket()
	if err != nil {
		return err
	}
	if err := t.put(bucket, hotKeys, hotKeys); err != nil {
		return err
	}
	t.letFollowersCatchUp()
	each := t.count(volume{messages: 2000, mib: 20})
	return t.measure(each*bucketWorkers, func() error {
		return concurrently(bucketWorkers, func(worker int) error {
			return repeat(each, func(number int) error {
				key := (number*stride + worker) % hotKeys
				entry, err := bucket.Get(t.ctx, keyName(key))
				if err != nil {
					return err
				}
				return t.payloads.check(key, entry.Value())
			})
		})
	})
}

// An operation of watchKeys is one value that a new watcher receives.
func watchKeys(t *trial) error {
	const watchers = 10
	bucket, err := t.startBucket()
	if err != nil {
		return err
	}
	keys := t.count(volume{messages: 5000, mib: 16})
	if err := t.put(bucket, keys, keys); err != nil {
		return err
	}
	t.letFollowersCatchUp()
	watch := func(int) error {
		watcher, err := bucket.WatchAll(t.ctx)
		if err != nil {
			return err
		}
		var received tally
		// A nil entry follows the initial values.
		for entry := <-watcher.Updates(); entry != nil; entry = <-watcher.Updates() {
			received.add(entry.Value())
		}
		if err := context.Cause(t.ctx); err != nil {
			return err
		}
		if err := watcher.Stop(); err != nil {
			return err
		}
		return t.awaitDeliveries(&received, keys)
	}
	return t.measure(watchers*keys, func() error { return repeat(watchers, watch) })
}
