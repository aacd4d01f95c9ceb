// One run of a workload on one of the two programs.

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// The set-up gets this time, and then the work. It admits two of nats-server's longest elections.
	phaseTimeout = 20 * time.Second
	// Only a failover, which may wait for a client's own timeouts, can last this long.
	trialTimeout = 90 * time.Second
	pollInterval = 5 * time.Millisecond
	// Servers with a store get this time to finish deferred work, such as a follower's writes. Its CPU counts.
	settleTime = 200 * time.Millisecond
)

// A setup is what a trial runs on.
type setup struct {
	program     string
	memoryLimit string
	// It divides the amount of work.
	shrink     int
	isProfiled bool
}

// A trial owns its directory, servers and clients.
type trial struct {
	setup
	// It ends at the timeout, and when a server exits by itself.
	ctx        context.Context
	abort      context.CancelCauseFunc
	phaseTimer *time.Timer
	directory  string
	payloads   payloads
	// The number of servers with JetStream, and of each stream's replicas.
	replicas int
	// Further options of the `jetstream` block.
	storeOptions string
	hasStore     bool
	// How many messages fill has published.
	filled  int
	servers []*server
	closers []func()
	cost    cost
}

func runTrial(parent context.Context, row row, on setup) (cost, error) {
	directory, err := os.MkdirTemp("", "weir-workloads-")
	if err != nil {
		return cost{}, err
	}
	defer os.RemoveAll(directory)
	limited, cancel := context.WithTimeout(parent, trialTimeout)
	defer cancel()
	ctx, abort := context.WithCancelCause(limited)
	defer abort(nil)
	t := &trial{
		ctx:          ctx,
		abort:        abort,
		setup:        on,
		phaseTimer:   time.AfterFunc(phaseTimeout, func() { abort(fmt.Errorf("timed out after %v", phaseTimeout)) }),
		directory:    directory,
		payloads:     payloadsOf(row.size),
		replicas:     1,
		storeOptions: noFsync,
	}
	defer t.close()
	err = row.workload.run(t)
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		err = errors.Join(cause, err)
	}
	return t.cost, err
}

func (t *trial) close() {
	t.phaseTimer.Stop()
	for _, closeClient := range t.closers {
		closeClient()
	}
	for _, server := range t.servers {
		server.kill()
	}
}

// measure records what the servers spend on work, which makes that many operations.
func (t *trial) measure(operations int, work func() error) error {
	t.phaseTimer.Reset(phaseTimeout)
	if !t.isProfiled {
		return t.recordCost(operations, work)
	}
	recorder, err := t.startRecorder()
	if err != nil {
		return err
	}
	if err := t.recordCost(operations, work); err != nil {
		return err
	}
	t.cost.symbols, err = t.finishRecording(recorder)
	return err
}

func (t *trial) recordCost(operations int, work func() error) error {
	before, err := usageOf(t.servers)
	if err != nil {
		return err
	}
	started := time.Now()
	if err := work(); err != nil {
		return err
	}
	elapsed := time.Since(started)
	if t.hasStore {
		time.Sleep(settleTime)
	}
	t.cost, err = usageOf(t.servers)
	t.cost.Operations = operations
	t.cost.Seconds = elapsed.Seconds()
	t.cost.CPUSeconds -= before.CPUSeconds
	t.cost.WrittenMiB -= before.WrittenMiB
	return err
}

// until repeats attempt until it succeeds. If the trial ends first, the error has the last attempt's.
func (t *trial) until(attempt func() error) error {
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		if t.ctx.Err() != nil {
			return fmt.Errorf("%w: %w", context.Cause(t.ctx), err)
		}
		time.Sleep(pollInterval)
	}
}

// insist repeats a request that a cluster may drop while it has no leader.
func (t *trial) insist(timeout time.Duration, request func(context.Context) error) error {
	return t.until(func() error {
		ctx, cancel := context.WithTimeout(t.ctx, timeout)
		defer cancel()
		return request(ctx)
	})
}

// concurrently calls work with each number below workers, and returns the first error.
func concurrently(workers int, work func(worker int) error) error {
	var group errgroup.Group
	for worker := range workers {
		group.Go(func() error { return work(worker) })
	}
	return group.Wait()
}

// repeat calls work with each number below times, and stops at the first error.
func repeat(times int, work func(number int) error) error {
	for number := range times {
		if err := work(number); err != nil {
			return err
		}
	}
	return nil
}

func expect[T comparable](what string, actual, expected T) error {
	if actual != expected {
		return fmt.Errorf("%s: %v instead of %v", what, actual, expected)
	}
	return nil
}
