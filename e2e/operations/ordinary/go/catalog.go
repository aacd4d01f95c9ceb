package main

type workload struct {
	Name         string `json:"name"`
	Group        string `json:"group"`
	Summary      string `json:"summary"`
	NeedsCluster bool   `json:"needs_cluster"`
	NeedsTLS     bool   `json:"needs_tls"`
	run          func()
}

func ordinary(name string, run func(), summary string) workload {
	return workload{Name: name, Group: "ordinary", Summary: summary, run: run}
}

func overuse(name string, exhaust func(), summary string) workload {
	return workload{Name: "overuse-" + name, Group: "overuse", Summary: summary, run: func() { besideNeighbour(exhaust) }}
}

func (w workload) clustered() workload {
	w.NeedsCluster = true
	return w
}

func (w workload) withTLS() workload {
	w.NeedsTLS = true
	return w
}

// thenRestart extends an overuse workload: the brokers must also start with the state that it has left.
func (w workload) thenRestart() workload {
	exhaust := w.run
	w.run = func() {
		exhaust()
		restartBesideNeighbour()
	}
	w.Summary += ", then a restart"
	return w
}

// In a summary, "A or B" gives the sizes at 256 MiB and at 1 GiB.
func catalog() []workload {
	return []workload{
		ordinary("object-cli", objectCLI, "nats object put and get of 150 or 300 MiB"),
		ordinary("objects-parallel", objectsParallel, "8 clients put and get an object of 12 MiB each"),
		ordinary("objects-step-down", objectsAcrossStepDowns, "A client on each broker puts an object while the leader steps down, three times").clustered(),
		ordinary("backup-cli", backupCLI, "nats backs up and restores a stream of 48 MiB"),
		ordinary("burst-replies", burstWithReplies, "64 or 100 MiB in messages of 128 KiB, without waiting for acknowledgements"),
		ordinary("burst-no-replies", burstWithoutReplies, "The same without reply subjects"),
		ordinary("burst-routed-replies", routedBurstWithReplies, "burst-replies through a follower, beside another account's requests").clustered(),
		ordinary("burst-routed-no-replies", routedBurstWithoutReplies, "The same without reply subjects").clustered(),
		ordinary("burst-routed-publishers", routedPublishers, "300 clients on two brokers publish 1 MB each to a stream on the third").clustered(),
		ordinary("burst-small", smallBurst, "80,000 messages of 256 bytes without reply subjects"),
		ordinary("burst-many-streams", burstToManyStreams, "32 clients send 3 MiB each to a stream of their own"),
		ordinary("async-publishes", asyncPublishes, "4 clients publish 15,000 messages of 1 KiB each, with the default window"),
		ordinary("sync-publishes", syncPublishes, "200 clients publish 25 messages of 8 KiB each, one at a time"),
		ordinary("bulk-in-turns", bulkInTurns, "objects-parallel, async-publishes and 300 new streams, beside another account's synchronous publishes"),
		ordinary("message-ids", messageIDs, "100,000 messages with IDs, of which a tenth are sent again"),
		ordinary("memory-stream", memoryStream, "A memory stream takes 3/8 of the limit"),
		ordinary("broadcast-large", largeBroadcast, "2 messages of 1 MB to 50 or 200 subscribers that pause for a second, three times"),
		ordinary("broadcast-small", smallBroadcast, "1,000 messages of 256 bytes to 500 subscribers"),
		ordinary("broadcast-routed", routedBroadcast, "22,000 messages of 200 bytes to 50 or 200 subscribers on another broker that pause for a second").clustered(),
		ordinary("paused-subscriber", pausedSubscriber, "40 MiB to one subscriber that pauses for a second"),
		ordinary("slow-uploads", slowUploads, "Large requests beside 25 or 100 clients that send 1 MB at 50 kB/s"),
		ordinary("request-reply", requestReply, "200 clients make 10 requests of 64 KiB each to a queue group"),
		ordinary("subscriptions", manySubscriptions, "200,000 subscriptions on 20 connections get a message each"),
		ordinary("short-connections", shortConnections, "2,000 clients connect, make a request and close"),
		ordinary("reconnect-storm", reconnectStorm, "10,000 TLS clients reconnect after their broker restarts").withTLS(),
		ordinary("backlog-drain", drainBacklog, "8 workers drain a work queue of 288 MiB"),
		ordinary("replay", replay, "16 ordered consumers read a stream of 24 MiB"),
		ordinary("read-many-streams", readManyStreams, "A message of 1 MB is read from each of 260 streams"),
		ordinary("many-consumers", manyConsumers, "500 durable consumers get 20 messages each"),
		ordinary("pending-acks", pendingAcks, "A consumer holds 50,000 unacknowledged messages"),
		ordinary("mirrors", mirrors, "3 new mirrors of a stream of 96 MiB"),
		ordinary("sources", sources, "A new stream sources 8 streams of 8 MiB"),
		ordinary("replica-catch-up", replicaCatchUp, "A broker returns after missing 96 MiB, and then leads").clustered(),
		ordinary("kv-catch-up", keysCatchUp, "A broker returns after missing 110,000 or 440,000 keys of 1 KB, and then leads").clustered(),
		ordinary("kv-keys", manyKeys, "200,000 keys are written, listed and sampled"),
		ordinary("kv-watchers", watchers, "200 watchers get 500 keys and an update of each"),
		ordinary("kv-large-values", largeValues, "64 clients put a value of 900 KiB each, and get four"),

		overuse("keys", overuseKeys, "Keys until they are refused").thenRestart(),
		overuse("buckets", overuseBuckets, "Keys in 16 buckets at once until they are refused").thenRestart(),
		overuse("message-ids", overuseMessageIDs, "Message IDs until they are refused, beside an account with 550,000 or 2,200,000 keys"),
		overuse("memory-stream", overuseMemoryStream, "A memory stream until it is refused"),
		overuse("lanes", overuseLanes, "600 or 2,400 consumers with per-key order and fairness").thenRestart(),
		overuse("follower", overuseFollower, "Keys in three buckets with different leaders and one common broker").clustered(),
		overuse("subscriptions", overuseSubscriptions, "Subscriptions on each broker until they are refused"),
		overuse("stalled-subscribers", overuseStalledSubscribers, "Twice the limit to 32 or 128 subscribers that do not read"),
		overuse("system-requests", overuseSystemRequests, "Twice the limit in system requests of 1 MB, behind slow ones"),
		overuse("mirrors", overuseMirrors, "20 or 80 new mirrors of a stream of 64 MiB on one broker"),
	}
}
