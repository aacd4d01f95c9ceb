package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	pollInterval = 10 * time.Millisecond
	// A wait fails after this long without progress.
	stallLimit = 20 * time.Second
	// A replica's lag stays the same while it receives a snapshot, so this limits the whole copy.
	catchUpLimit = 3 * time.Minute
	// The default timeout of the CLI and of JetStream requests in nats.go.
	defaultRequestTimeout = 5 * time.Second
	maxCallers            = 3
	// Longer than any run.
	longTime = time.Hour
)

var failing sync.Mutex

func timeout(base time.Duration) time.Duration { return base * time.Duration(*timeoutFactor) }

func requestTimeout() time.Duration { return timeout(defaultRequestTimeout) }

// fail ends the program from any goroutine. Its last line of output has the reason and the innermost callers.
func fail(format string, arguments ...any) {
	failing.Lock()
	var callers []string
	_, own, _, _ := runtime.Caller(0)
	for depth := 1; len(callers) < maxCallers; depth++ {
		_, file, line, ok := runtime.Caller(depth)
		if !ok {
			break
		}
		if filepath.Dir(file) == filepath.Dir(own) && file != own {
			callers = append(callers, fmt.Sprintf("%s:%d", filepath.Base(file), line))
		}
	}
	fmt.Println(strings.Join(strings.Fields(fmt.Sprintf(format, arguments...)), " "), callers)
	os.Exit(1)
}

func check(err error) {
	if err != nil {
		fail("%v", err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expectEqual[T comparable](what string, actual, expected T) {
	if actual != expected {
		fail("%s: got %v, expected %v", what, actual, expected)
	}
}

// until polls a probe until it returns no error.
func until(what string, probe func() error) { within(stallLimit, what, probe) }

func within(limit time.Duration, what string, probe func() error) {
	deadline := time.Now().Add(timeout(limit))
	for err := probe(); err != nil; err = probe() {
		if time.Now().After(deadline) {
			fail("timed out waiting until %s: %v", what, err)
		}
		time.Sleep(pollInterval)
	}
}

// awaitValue waits until a value is as expected, for as long as it keeps changing.
func awaitValue(what string, expected int, read func() int) {
	last, changed := read(), time.Now()
	for last != expected {
		time.Sleep(pollInterval)
		if value := read(); value != last {
			last, changed = value, time.Now()
		} else if time.Since(changed) > timeout(stallLimit) {
			fail("%s: stuck at %d, expected %d", what, last, expected)
		}
	}
}

type counter struct{ atomic.Int64 }

func (c *counter) await(what string, expected int) {
	awaitValue(what, expected, func() int { return int(c.Load()) })
}

// parallel runs task(0) to task(count-1) at once.
func parallel(count int, task func(int)) { pooled(count, count, task) }

// pooled runs task(0) to task(count-1) on a number of goroutines.
func pooled(workers, count int, task func(int)) {
	var next atomic.Int64
	var group sync.WaitGroup
	for range workers {
		group.Go(func() {
			for i := int(next.Add(1)) - 1; i < count; i = int(next.Add(1)) - 1 {
				task(i)
			}
		})
	}
	group.Wait()
}

// repeatDuring runs step(0), step(1) and so on, from before the task begins until it has ended.
func repeatDuring(task func(), interval time.Duration, step func(int)) {
	step(0)
	var done atomic.Bool
	var group sync.WaitGroup
	group.Go(func() {
		for i := 1; !done.Load(); i++ {
			time.Sleep(interval)
			step(i)
		}
	})
	task()
	done.Store(true)
	group.Wait()
}
