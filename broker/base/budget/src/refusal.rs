//! The limits that can refuse an operation, drop a message or close a connection.

macro_rules! reasons {
    ($($variant:ident $label:literal $cause:literal $remedy:literal;)*) => {
        /// The limit that caused a refusal.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Reason {
            $(#[doc = $cause] $variant,)*
        }

        impl Reason {
            pub const ALL: &[Reason] = &[$(Reason::$variant,)*];

            /// Its name in metrics and logs.
            pub fn label(self) -> &'static str {
                match self {
                    $(Reason::$variant => $label,)*
                }
            }

            pub fn cause(self) -> &'static str {
                match self {
                    $(Reason::$variant => $cause,)*
                }
            }

            /// The setting that raises the limit, or else what to do.
            pub fn remedy(self) -> &'static str {
                match self {
                    $(Reason::$variant => $remedy,)*
                }
            }
        }
    };
}

reasons! {
    Memory "memory" "the broker's memory is nearly full"
        "raise its memory limit (the container's, or GOMEMLIMIT), or delete data";
    ReplicaMemory "replica_memory" "the account is out of memory on another broker that has a replica"
        "raise that broker's memory limit or the account's max_state, or delete data";
    CatchUpMemory "catch_up_memory" "a stream has outgrown this broker's memory, so its replica stays behind"
        "raise the broker's memory limit, move the replica, or delete data";
    StateQuota "state_quota" "the account's quota for state is used up"
        "raise its max_state, or delete data";
    WildcardIndex "wildcard_index" "no memory is spare to index a stream for filters with a *, so those lookups are slower"
        "raise the broker's memory limit or the account's max_state";
    QueueMemory "queue_memory" "the account's queues have filled the broker's free memory"
        "raise the broker's memory limit (the container's, or GOMEMLIMIT), or find the slow subscriber or stream";
    LinkOverload "link_overload" "messages were dropped because the account overloads a route or gateway"
        "keep fewer large requests in flight, or raise the link's bandwidth or the broker's memory limit";
    MonitoringResponse "monitoring_response" "a monitoring response does not fit into the broker's free memory"
        "request fewer details or a lower limit, or raise the broker's memory limit";
    StreamStalled "stream_stalled" "a stream has stopped storing messages and its queue is full"
        "check its disk and its replicas; max_buffered_msgs and max_buffered_size set the queue's size";
    StreamRate "stream_rate" "a stream's rate limit is exceeded"
        "raise weir.dev/max-messages-per-second or weir.dev/max-bytes-per-second";
    AccountStorage "account_storage" "JetStream resource limits exceeded for account"
        "raise its max_file or max_mem, or delete messages";
    ServerStorage "server_storage" "the storage that the broker offers is used up"
        "raise max_file_store or max_memory_store, or delete messages";
    StreamFull "stream_full" "a stream that discards new messages is at one of its limits"
        "consume or purge its messages, or raise its max_msgs or max_bytes";
    ObjectIncomplete "object_incomplete" "an upload that lacks chunks cannot replace an object"
        "check that the object store has space and a leader, and upload the object again";
    ObjectLeaderless "object_leaderless" "a Go client wrote to an object store that has no leader or does not exist"
        "repeat the operation when the store is available";
    Reservation "reservation" "a new or larger stream does not fit into the storage of its account or broker"
        "raise max_file, max_mem, max_file_store or max_memory_store, or lower max_bytes";
    DiskFull "disk_full" "the broker's disk is full"
        "enlarge the volume, or delete messages";
    DiskFailing "disk_failing" "the broker cannot write to its disk"
        "check the volume and the file descriptor limit; the broker's log has the error";
    MessageIds "message_ids" "a stream has too many message ids in its duplicate window"
        "shorten its duplicate_window";
    MessageSize "message_size" "a message is too large to be stored"
        "send smaller messages, or enlarge the broker's volume and memory limit";
    MaxStreams "max_streams" "the account has as many streams as it may"
        "raise its max_streams";
    MaxConsumers "max_consumers" "a stream has as many consumers as it may"
        "raise max_consumers of the stream or the account";
    MaxWaiting "max_waiting" "a consumer has as many waiting pull requests as it may"
        "create the consumer with a higher max_waiting";
    OpenBatches "open_batches" "too many atomic or fast batches are open"
        "raise jetstream.limits.batch";
    RequestQueue "request_queue" "too many requests are waiting"
        "send fewer at once; request_queue_limit sets the limit for the JetStream API";
    RequestSize "request_size" "a list in a request is too long"
        "use wildcards, or divide it among several streams, consumers or requests";
    PendingResponses "pending_responses" "too many requests to another account's service are unanswered"
        "make the service respond, or lower the export's response_threshold";
    Backups "backups" "the broker is sending as many backups as it may"
        "take fewer at once";
    MqttStore "mqtt_store" "the account's MQTT session store is full"
        "raise the limits in the mqtt block, or the broker's memory limit";
    MaxConnections "max_connections" "the broker has as many clients as it may"
        "raise max_connections";
    FileDescriptors "file_descriptors" "the broker's remaining file descriptors are reserved for its store"
        "close leaked connections, or raise the limit (ulimit -n, LimitNOFILE)";
    ConnectionRate "connection_rate" "TLS connections are arriving too quickly"
        "raise connection_rate_limit in the tls block";
    AccountConnections "account_connections" "the account has as many clients or leafnodes as it may"
        "raise its max_connections or max_leafnodes";
    MaxSubscriptions "max_subscriptions" "a connection has as many subscriptions as it may"
        "raise max_subscriptions of the server, the account or the user";
    MaxPayload "max_payload" "a message is larger than the maximum payload"
        "raise max_payload of the server, the account, the user or the linked server";
    MaxControlLine "max_control_line" "a protocol line is too long"
        "raise max_control_line, or use shorter subjects";
    MaxPending "max_pending" "a subscriber is too far behind"
        "make it read faster, or raise max_pending";
    WriteDeadline "write_deadline" "a connection has stopped reading"
        "check the client and its network, or raise write_deadline";
    StaleConnection "stale_connection" "a connection has stopped sending"
        "check the client and its network, or raise ping_interval and ping_max";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_explains_every_reason() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../docs/reference/limits.md"
        );
        let page = std::fs::read_to_string(path).unwrap();
        for reason in Reason::ALL {
            assert!(
                page.contains(&format!("`{}`", reason.label())),
                "{reason:?}"
            );
        }
    }
}
