// Workloads of an object store. An operation is one object.

package main

import (
	"bytes"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	objectStoreName = "O"
	objectBytes     = 8 * mebibyte
	// The number of objects times their replicas.
	storedObjects = 12
)

type objectStore struct {
	jetstream.ObjectStore
	objects int
	content []byte
}

func (t *trial) startObjectStore() (objectStore, error) {
	js, err := t.startCluster()
	if err != nil {
		return objectStore{}, err
	}
	config := jetstream.ObjectStoreConfig{Bucket: objectStoreName, Replicas: t.replicas}
	if _, err := js.CreateObjectStore(t.ctx, config); err != nil {
		return objectStore{}, err
	}
	leader, err := t.findLeader(js, "OBJ_"+objectStoreName)
	if err != nil {
		return objectStore{}, err
	}
	handle, err := leader.js.ObjectStore(t.ctx, objectStoreName)
	content := bytes.Repeat(t.payloads.at(0), t.shrunk(objectBytes/t.payloads.size()))
	return objectStore{ObjectStore: handle, objects: storedObjects / t.replicas, content: content}, err
}

func objectName(number int) string {
	return fmt.Sprint("o", number)
}

func (s objectStore) putAll(t *trial) error {
	return repeat(s.objects, func(number int) error {
		_, err := s.PutBytes(t.ctx, objectName(number), s.content)
		return err
	})
}

// get relies on the client to check the object's digest.
func (s objectStore) get(t *trial, number int) error {
	content, err := s.GetBytes(t.ctx, objectName(number))
	if err != nil {
		return err
	}
	return expect("the size of an object", len(content), len(s.content))
}

func putObjects(overwrites bool) scenario {
	return func(t *trial) error {
		store, err := t.startObjectStore()
		if err != nil {
			return err
		}
		if overwrites {
			if err := store.putAll(t); err != nil {
				return err
			}
			t.letFollowersCatchUp()
		}
		if err := t.measure(store.objects, func() error { return store.putAll(t) }); err != nil {
			return err
		}
		return store.get(t, store.objects-1)
	}
}

func getObjects(t *trial) error {
	const gets = 24
	store, err := t.startObjectStore()
	if err != nil {
		return err
	}
	if err := store.putAll(t); err != nil {
		return err
	}
	t.letFollowersCatchUp()
	return t.measure(gets, func() error {
		return repeat(gets, func(number int) error { return store.get(t, number%store.objects) })
	})
}
