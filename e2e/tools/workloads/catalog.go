// The names of the rows, and what each one runs.

package main

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

// The payload size of the workloads that do not vary it.
const fixedPayloadBytes = 128

// A scenario starts its servers, records the trial's cost, and checks the result.
type scenario func(*trial) error

type workload struct {
	name string
	// A sized workload has a row for each payload size.
	isSized bool
	run     scenario
}

type row struct {
	name     string
	workload workload
	size     int
}

func sized(name string, run scenario) workload {
	return workload{name: name, isSized: true, run: run}
}

func fixed(name string, run scenario) workload {
	return workload{name: name, run: run}
}

// replicated makes one workload for a standalone server and one for three replicas.
func replicated(workloads ...workload) []workload {
	var all []workload
	for _, original := range workloads {
		for _, replicas := range []int{1, 3} {
			variant := original
			variant.name = fmt.Sprintf("r%d/%s", replicas, original.name)
			variant.run = func(t *trial) error {
				t.replicas = replicas
				return original.run(t)
			}
			all = append(all, variant)
		}
	}
	return all
}

func catalog() []workload {
	messaging := []workload{
		sized("core/headers", withHeaders),
		sized("core/fan-out-20", fanOut),
		sized("core/queue-group", queueGroup),
		sized("core/tls", overTLS),
		sized("core/import", acrossAccounts),
		sized("core/requests-16-clients", requests),
		fixed("core/1-MB", largestMessages),
		fixed("core/subscribe-unsubscribe", subscriptionChurn),
		fixed("core/tls-connects", connectionChurn),
		sized("websocket/plain", overWebSocket(false, volume{messages: 300_000, mib: 300})),
		sized("websocket/compressed", overWebSocket(true, volume{messages: 300_000, mib: 30})),
		sized("link/route", overLink(route)),
		sized("link/gateway", overLink(gateway)),
		sized("link/leafnode", overLink(leafnode(""))),
		sized("link/leafnode-compressed", overLink(leafnode("compression: s2_fast"))),
		sized("mqtt/qos-0", telemetry{qos: 0, volume: volume{messages: 60_000, mib: 48}}.run),
		sized("mqtt/qos-1", telemetry{qos: 1, volume: volume{messages: 12_000, mib: 48}}.run),
		sized("mqtt/qos-2", telemetry{qos: 2, volume: volume{messages: 4_000, mib: 32}}.run),
		sized("mqtt/retained", telemetry{qos: 1, isRetained: true, volume: volume{messages: 8_000, mib: 32}}.run),
		fixed("mqtt/stored-sessions", storedSessions),
	}
	compressed := jetstream.StreamConfig{Compression: jetstream.S2Compression, MaxBytes: 1024 * mebibyte}
	origin := &jetstream.StreamSource{Name: streamName}
	streams := replicated(
		sized("publish-async", asyncPublishes{}.run),
		sized("publish-with-ids", asyncPublishes{options: messageID}.run),
		sized("publish-at-limit", asyncPublishes{stream: jetstream.StreamConfig{MaxMsgs: 1000}}.run),
		sized("publish-compressed", asyncPublishes{stream: compressed}.run),
		sized("publish-encrypted", asyncPublishes{isEncrypted: true}.run),
		sized("publish-1-client", syncPublishes{clients: 1, messages: 1500}.run),
		sized("publish-16-clients", syncPublishes{clients: 16, messages: 6000}.run),
		sized("defaults-1-client", syncPublishes{clients: 1, messages: 1500, hasDefaults: true}.run),
		sized("defaults-16-clients", syncPublishes{clients: 16, messages: 6000, hasDefaults: true}.run),
		sized("work-queue", liveConsumers{retention: jetstream.WorkQueuePolicy, consumers: 1}.run),
		sized("interest-4-consumers", liveConsumers{retention: jetstream.InterestPolicy, consumers: 4}.run),
		sized("50-filtered-consumers", liveConsumers{retention: jetstream.LimitsPolicy, consumers: 50, areFiltered: true}.run),
		sized("mirror", copyStream(jetstream.StreamConfig{Mirror: origin})),
		sized("source", copyStream(jetstream.StreamConfig{Sources: []*jetstream.StreamSource{origin}})),
		sized("consume-backlog", consumeBacklog),
		sized("atomic-batches", atomicBatches),
		sized("kv-put", putKeys),
		sized("kv-get", getKeys),
		sized("kv-watch-all", watchKeys),
		fixed("object-put", putObjects(false)),
		fixed("object-overwrite", putObjects(true)),
		fixed("object-get", getObjects),
		fixed("create-streams", createStreams),
		fixed("short-lived-consumers", shortLivedConsumers),
		fixed("50-slow-streams", slowStreams),
	)
	operations := []workload{
		fixed("monitor/healthz", monitoring{path: "/healthz", requests: 500, expected: `"ok"`}.run),
		fixed("monitor/jsz", monitoring{path: "/jsz?streams=true&consumers=true", requests: 60, expected: `"T299"`}.run),
		fixed("monitor/connz", monitoring{path: "/connz?subs=true", requests: 150, expected: `"cid"`}.run),
		fixed(failoverName, failover),
	}
	return slices.Concat(messaging, streams, operations)
}

func allRows(sizes []int) []row {
	var rows []row
	for _, workload := range catalog() {
		if !workload.isSized {
			rows = append(rows, row{name: workload.name, workload: workload, size: fixedPayloadBytes})
			continue
		}
		for _, size := range sizes {
			rows = append(rows, row{name: fmt.Sprintf("%s/%d", workload.name, size), workload: workload, size: size})
		}
	}
	return rows
}

func selectRows(filter *regexp.Regexp, sizes []int) []row {
	return slices.DeleteFunc(allRows(sizes), func(row row) bool { return !filter.MatchString(row.name) })
}
