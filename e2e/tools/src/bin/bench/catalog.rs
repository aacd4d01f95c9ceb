//! Every row of the benchmarks, by section.

use crate::Outcome;
use crate::figures::{CPU, FLOOR, Figures, IDLE, LONGEST, MEMORY, Metric, P50, P99, RATE, SECONDS};
use crate::row::{Round, Row, Schedule, fresh, shared};
use crate::server::{Access, DEFAULTS, FSYNC, LAZY};
use crate::table::grouped;
use crate::target::Target;
use crate::workloads::applications::{self, SINGLE};
use crate::workloads::floods::{FLOOD_RATE, Flood, RATE_LIMITS, publish_during};
use crate::workloads::floor::{self, Storing};
use crate::workloads::flow::{self, Flow, LinkKind};
use crate::workloads::leases::{self, Renewal};
use crate::workloads::lifecycle::{self, CREATE, FAILOVER, RESTART, STOP};
use crate::workloads::reads::{self, Encoding, Reader};
use crate::workloads::retries::{self, BYSTANDER_RATE, Delay, GROWTH, NAK_CPU, REDELIVERY};
use crate::workloads::{
    accounts, connections, disk, interest, leaves, mqtt, offered, ordering, policies, retention,
    size, streams, tasks,
};

/// One table.
pub struct Section {
    /// The prefix of its rows' names in filters.
    pub name: &'static str,
    pub title: &'static str,
    pub columns: &'static [Metric],
    pub rows: Vec<Row>,
}

pub fn sections() -> Vec<Section> {
    let section = |name, title, columns, rows| Section {
        name,
        title,
        columns,
        rows,
    };
    vec![
        section("core", "Core NATS", &[CPU, RATE, MEMORY], core()),
        section("links", "Server links", &[CPU, RATE, MEMORY], links()),
        section(
            "jetstream",
            "JetStream, standalone",
            &[CPU, RATE],
            jetstream(),
        ),
        section(
            "single",
            "One request at a time",
            &[CPU, FLOOR, RATE, P50, P99],
            single(Schedule::Short),
        ),
        section(
            "paced",
            "One request at a time, 500 a second",
            &[CPU, FLOOR, RATE, P50, P99],
            single(Schedule::Paced),
        ),
        section("idle", "At rest", &[IDLE, MEMORY], idle()),
        section(
            "restart",
            "Restart after `kill -9`",
            &[SECONDS, MEMORY],
            restarts(),
        ),
        section("replication", "Replication", &[CPU, RATE], replication()),
        section(
            "scale",
            "Cost at ten times the size",
            &[CPU, RATE, MEMORY],
            scale(),
        ),
        section(
            "size",
            "Large streams",
            &[CPU, MEMORY, RESTART, size::RECOVERY],
            large_streams(),
        ),
        section(
            "stalls",
            "Latency on a slow disk",
            &[P50, P99, LONGEST],
            stalls(),
        ),
        section("disk", "Disk operations", &[], disk()),
        section(
            "tasks",
            "The busiest task, with 16 workers",
            &[tasks::SHARE, CPU, RATE],
            tasks(),
        ),
        section(
            "app",
            "Applications",
            &[CPU, SINGLE, MEMORY],
            applications(),
        ),
        section(
            "many",
            "Many streams and consumers",
            &[CREATE, IDLE, MEMORY, STOP, RESTART, FAILOVER],
            many(),
        ),
        section(
            "ordering",
            "Per-key order and fairness",
            &[CPU, RATE],
            ordering(),
        ),
        section(
            "policies",
            "Policies",
            &[CPU, RATE, MEMORY, RESTART],
            policies(),
        ),
        section(
            "retries",
            "Delayed retries",
            &[NAK_CPU, GROWTH, BYSTANDER_RATE, REDELIVERY],
            retries(),
        ),
        section("leases", "Leases", &[CPU, RATE], leases()),
        section(
            "flood",
            "Floods",
            &[P50, P99, LONGEST, FLOOD_RATE],
            floods(),
        ),
    ]
}

fn core() -> Vec<Row> {
    let over = |name, access, flow| fresh(name, move |t| flow::local(t, access, flow));
    let plain = |name, flow| over(name, Access::Plain, flow);
    let with_floor = |name, flow| plain(name, flow).with_floor(move |t| floor::relay(t, flow));
    let (small, large) = (Flow::of(1, 1, 128), Flow::of(1, 1, 4096));
    vec![
        plain("Core NATS, no subscriber", Flow::of(1, 0, 128)),
        plain(
            "Core NATS, 4 publishers, no subscriber",
            Flow::of(4, 0, 128),
        ),
        plain("Core NATS, 16 B", Flow::of(1, 1, 16)),
        with_floor("Core NATS, 128 B", small),
        with_floor("Core NATS, 4 KiB", large),
        plain("Core NATS, 10 subscribers", Flow::of(1, 10, 128)),
        plain(
            "Core NATS, 4 publishers, 4 subscribers",
            Flow::of(4, 4, 128),
        ),
        plain(
            "queue group, 4 publishers, 4 members",
            Flow {
                queue_group: "q",
                ..Flow::of(4, 4, 128)
            },
        ),
        plain(
            "100,000 subjects",
            Flow {
                subjects: 100_000,
                ..small
            },
        ),
        over("TLS, 128 B", Access::Tls, small),
        over("TLS, 4 KiB", Access::Tls, large),
        over("WebSocket, 128 B", Access::WebSocket, small),
        over("compressed WebSocket, 128 B", Access::Deflate, small),
        fresh("4,000 idle connections", connections::accept),
        fresh("1,000,000 subscriptions", interest::many),
        fresh("10,000 wildcards", interest::wide),
    ]
}

fn links() -> Vec<Row> {
    vec![
        shared("route, 128 B", |t| flow::linked(t, LinkKind::Route)),
        shared("leafnode, 128 B", |t| flow::linked(t, LinkKind::Leafnode)),
        shared("gateway, 128 B", |t| flow::linked(t, LinkKind::Gateway)),
        fresh("2,000 leafnodes, isolated", |t| leaves::accept(t, true)),
        fresh("2,000 leafnodes, shared", |t| leaves::accept(t, false)),
    ]
}

fn jetstream() -> Vec<Row> {
    let publish = |name, options, storage| {
        fresh(name, move |t| {
            streams::asynchronous(t, options, 1, storage)?(t)
        })
    };
    let read = |name, reader| shared(name, move |t| reads::sequential(t, reader));
    vec![
        publish("async publish, fsync", FSYNC, "file"),
        publish("async publish, default settings", DEFAULTS, "file"),
        publish("async publish, no fsync", LAZY, "file"),
        publish("async publish, memory", LAZY, "memory"),
        read("consume", Reader::Consume),
        read("fetch", Reader::Fetch),
        read("ordered consumer", Reader::Ordered),
        read("batched get", Reader::BatchedGet),
        shared("publish, fsync, 16 clients", |t| {
            streams::synchronous(t, FSYNC, 1, 16)
        }),
        shared("MQTT, QoS 1", mqtt::qos_1),
    ]
}

fn single(schedule: Schedule) -> Vec<Row> {
    let exchange = |replicas, storing| move |t: &Target| floor::exchange(t, replicas, storing);
    let echo = exchange(1, Storing::Nothing);
    let publish = |name, options, replicas, storing| {
        shared(name, move |t| streams::synchronous(t, options, replicas, 1))
            .with_floor(exchange(replicas, storing))
    };
    let rows = [
        shared("request and reply", flow::request_reply).with_floor(floor::request_reply),
        shared("KV get", reads::kv_get).with_floor(echo),
        shared("KV put", streams::kv_put).with_floor(exchange(1, Storing::Write)),
        publish("publish, no fsync", LAZY, 1, Storing::Write),
        publish("publish, fsync", FSYNC, 1, Storing::Fsync),
        publish("publish, default settings", DEFAULTS, 1, Storing::Fsync),
        publish("R3 publish, no fsync", LAZY, 3, Storing::Write),
        publish("R3 publish, fsync", FSYNC, 3, Storing::Fsync),
        publish("R3 publish, default settings", DEFAULTS, 3, Storing::Fsync),
        shared("fetch and ack", |t| reads::fetch_and_ack(t, 1)),
        shared("R3 fetch and ack", |t| reads::fetch_and_ack(t, 3)),
    ];
    rows.map(|row| row.scheduled(schedule)).into()
}

fn idle() -> Vec<Row> {
    let rows = [
        shared_sizes("# idle clients", 800, connections::at_rest),
        shared_sizes("# idle R3 streams", 200, lifecycle::at_rest),
    ];
    rows.into_iter()
        .flatten()
        .map(|row| row.scheduled(Schedule::Consecutive))
        .collect()
}

fn restarts() -> Vec<Row> {
    let row =
        |name, messages, subjects| fresh(name, move |t| lifecycle::recover(t, messages, subjects));
    vec![
        row("restart, 100,000 messages", 100_000, 1),
        row("restart, 1,000,000 messages", 1_000_000, 1),
        row("restart, 1,000,000 on 100,000 subjects", 1_000_000, 100_000),
    ]
}

fn replication() -> Vec<Row> {
    vec![
        shared("R3 async publish, fsync", |t| {
            streams::asynchronous(t, FSYNC, 3, "file")
        }),
        shared("R3 async publish, default settings", |t| {
            streams::asynchronous(t, DEFAULTS, 3, "file")
        }),
        offered::row("R3 publish, fsync, fixed load"),
        fresh("R3 leader killed", lifecycle::failover),
    ]
}

/// The usual size and ten times that, each with a name in which it replaces `#`.
fn sizes(name: &str, usual: usize) -> [(String, usize); 2] {
    [(usual, "1x"), (10 * usual, "10x")].map(|(size, label)| {
        (
            format!("{} ({label})", name.replace('#', &grouped(size as i64))),
            size,
        )
    })
}

fn shared_sizes(
    name: &str,
    usual: usize,
    prepare: fn(&Target, usize) -> Outcome<Round>,
) -> [Row; 2] {
    sizes(name, usual).map(|(name, size)| shared(name, move |t| prepare(t, t.size(size))))
}

fn fresh_sizes(
    name: &str,
    usual: usize,
    round: fn(&Target, usize) -> Outcome<Figures>,
) -> [Row; 2] {
    sizes(name, usual).map(|(name, size)| fresh(name, move |t| round(t, t.size(size))))
}

fn scale() -> Vec<Row> {
    vec![
        shared_sizes("new inbox, # watchers", 1000, interest::inbox),
        fresh_sizes(
            "500 publishers, # queue members",
            100,
            interest::queue_group,
        ),
        shared_sizes("queue group on # leafnodes", 100, leaves::queue_group),
        shared_sizes("account info, # accounts", 100, accounts::info),
        fresh_sizes("first stream, # accounts", 100, accounts::first_stream),
        fresh_sizes("reload, # exporters", 100, accounts::reload),
        shared_sizes("account JWT update, # clients", 500, accounts::jwt_update),
        fresh_sizes("create # streams at once", 100, lifecycle::create_at_once),
        shared_sizes("message through # sources", 50, streams::sources),
        shared_sizes("plain get, # keys", 10_000, |t, keys| {
            reads::random_gets(t, Encoding::Plain, keys)
        }),
        shared_sizes("encrypted get, # keys", 10_000, |t, keys| {
            reads::random_gets(t, Encoding::Encrypted, keys)
        }),
        shared_sizes("compressed get, # keys", 10_000, |t, keys| {
            reads::random_gets(t, Encoding::Compressed, keys)
        }),
        shared_sizes(
            "encrypted filtered delivery, # keys",
            10_000,
            reads::filtered,
        ),
        shared_sizes("MQTT wildcard, # retained", 2000, mqtt::retained),
        shared_sizes(
            "MQTT shared, # offline members",
            300,
            mqtt::shared_subscription,
        )
        .map(Row::without_reference),
    ]
    .into_flattened()
}

fn large_streams() -> Vec<Row> {
    let mut rows = Vec::new();
    for (subjects, replicas) in [(1000, 1), (100_000, 1), (1000, 3)] {
        for (messages, label) in [(10_000_000, "1x"), (100_000_000, "10x, huge")] {
            let [messages_text, subjects_text] = [messages, subjects].map(|it| grouped(it as i64));
            rows.push(fresh(
                format!(
                    "R{replicas}, {subjects_text} subjects, {messages_text} messages ({label})"
                ),
                move |t| {
                    size::large_stream(t, t.size(messages), t.size(subjects).max(10), replicas)
                },
            ));
        }
    }
    rows.push(fresh("R3, archived, volume replaced", retention::archive).without_reference());
    rows.push(fresh("R3, slow, at max_age", retention::slow_expiry));
    rows
}

fn stalls() -> Vec<Row> {
    vec![
        shared_sizes("PING beside cold reads of # MiB", 60, disk::cold_reads),
        fresh_sizes("checkpoints, no fsync, # MiB", 144, |t, mib| {
            disk::checkpoints(t, LAZY, mib)
        }),
        fresh_sizes("checkpoints, fsync, # MiB", 144, |t, mib| {
            disk::checkpoints(t, FSYNC, mib)
        }),
    ]
    .into_flattened()
}

fn disk() -> Vec<Row> {
    vec![
        shared_sizes("16 readers, 1 ms a read, # MiB", 60, |t, mib| {
            disk::parallel_reads(t, mib, 4 << 10)
        }),
        shared_sizes("16 readers of 32 KiB, 1 ms a read, # MiB", 60, |t, mib| {
            disk::parallel_reads(t, mib, 32 << 10)
        }),
        shared_sizes(
            "start and stop, slow disk, # streams",
            100,
            disk::start_and_stop,
        ),
        fresh_sizes("bytes written for # MiB", 180, |t, mib| {
            disk::amplification(t, 1, mib)
        }),
        fresh_sizes("bytes written for # MiB in 32 streams", 180, |t, mib| {
            disk::amplification(t, 32, mib)
        }),
    ]
    .into_flattened()
}

fn tasks() -> Vec<Row> {
    vec![
        fresh("16 streams", tasks::streams).without_reference(),
        fresh("gets of one bucket", tasks::gets).without_reference(),
        fresh("MQTT QoS 1 of one account", tasks::mqtt).without_reference(),
    ]
}

fn applications() -> Vec<Row> {
    /// Takes the replica count and the size.
    type Prepare = fn(&Target, usize, usize) -> Outcome<Round>;
    const SIZES: [(&str, usize); 3] = [("small", 1), ("large", 10), ("huge", 100)];
    let workloads: [(&str, Prepare); 5] = [
        ("registry", applications::registry),
        ("events", applications::events),
        ("queue", applications::queue),
        ("ingest", applications::ingest),
        ("objects", |_, replicas, size| {
            Ok(Box::new(move |t| applications::objects(t, replicas, size)))
        }),
    ];
    let mut rows = Vec::new();
    for (name, prepare) in workloads {
        for replicas in [1, 3] {
            rows.extend(SIZES.map(|(label, size)| {
                shared(format!("R{replicas} {name}, {label}"), move |t| {
                    prepare(t, replicas, size)
                })
            }));
        }
    }
    rows.extend(SIZES.map(|(label, size)| {
        fresh(format!("R3 catch-up, {label}"), move |t| {
            applications::catch_up(t, size)
        })
    }));
    rows
}

fn many() -> Vec<Row> {
    let row =
        |name, streams, consumers| fresh(name, move |t| lifecycle::many(t, streams, consumers));
    vec![
        row("200 R3 streams", 200, 0),
        row("2,000 R3 streams", 2000, 0),
        row("1,000 consumers of one stream", 1, 1000),
        row("10,000 consumers of one stream", 1, 10_000).without_reference(),
        row("10,000 consumers of 1,000 streams", 1000, 10_000).without_reference(),
        row("100,000 consumers of one stream, huge", 1, 100_000).without_reference(),
    ]
}

fn ordering() -> Vec<Row> {
    use ordering::{BY_SUBJECT, BY_SUBJECT_AND_FAIR, BY_TOKEN};
    const KEYS: usize = 100_000;
    let row = |name, keys, scheduling, compares| {
        shared(name, move |t| ordering::keys(t, keys, scheduling, compares))
    };
    vec![
        row(
            "100,000 keys, against serial partitions",
            KEYS,
            BY_SUBJECT,
            true,
        )
        .against(|t| ordering::partitions(t, KEYS, true)),
        row(
            "100,000 keys, against batching partitions",
            KEYS,
            BY_SUBJECT,
            false,
        )
        .against(|t| ordering::partitions(t, KEYS, false)),
        row("1,000,000 keys", 10 * KEYS, BY_SUBJECT, false).without_reference(),
        row("100,000 keys in a token", KEYS, BY_TOKEN, true).without_reference(),
        row(
            "100,000 keys of 64 tenants",
            KEYS,
            BY_SUBJECT_AND_FAIR,
            true,
        )
        .without_reference(),
        row(
            "1,000,000 keys of 64 tenants, huge",
            10 * KEYS,
            BY_SUBJECT_AND_FAIR,
            false,
        )
        .without_reference(),
        shared("1,000,000 messages behind a blocked key", |t| {
            ordering::blocked(t, KEYS)
        })
        .without_reference(),
        shared("new tenant behind 1,000,000 messages", ordering::new_tenant).without_reference(),
    ]
}

fn policies() -> Vec<Row> {
    const COUNT: usize = 10_000;
    let with = |replicas: usize| {
        fresh(
            format!("R{replicas}, 10,000 consumers, 10,000 policies"),
            move |t| policies::with_policies(t, replicas, t.size(COUNT)),
        )
        .without_reference()
    };
    let without = |replicas: usize| {
        fresh(
            format!("R{replicas}, 10,000 consumers, no policy"),
            move |t| policies::without_policies(t, replicas, t.size(COUNT)),
        )
    };
    vec![with(1), without(1), with(3), without(3).without_reference()]
}

fn retries() -> Vec<Row> {
    let row = |name: &str, replicas: usize, count: usize| {
        fresh(name, move |t| {
            retries::delayed(t, replicas, t.size(count), Delay::Policy)
        })
        .against(move |_| {
            Ok(Box::new(move |t: &Target| {
                retries::delayed(t, replicas, t.size(count), Delay::Nak)
            }))
        })
    };
    vec![
        row("R1, 10,000 retries", 1, 10_000),
        row("R1, 1,000,000 retries", 1, 1_000_000).without_reference(),
        row("R3, 1,000,000 retries", 3, 1_000_000).without_reference(),
    ]
}

fn leases() -> Vec<Row> {
    let rows = |replicas: usize| {
        let renew = |renewal| move |t: &Target| leases::renew(t, replicas, renewal);
        [
            shared(format!("R{replicas} renewal"), renew(Renewal::Update))
                .against(renew(Renewal::UpdateWithTtl)),
            shared(format!("R{replicas} touch"), renew(Renewal::Touch)).without_reference(),
        ]
    };
    [1, 3].into_iter().flat_map(rows).collect()
}

fn floods() -> Vec<Row> {
    let floods = [
        ("publishes", Flood::Publishes),
        ("pulls", Flood::Pulls),
        ("consumers", Flood::Consumers),
        ("streams", Flood::Streams),
    ];
    let row = |name, flood, limits| fresh(name, move |t| publish_during(t, flood, limits));
    let mut rows = vec![row("no flood".to_owned(), Flood::Nothing, "")];
    rows.extend(floods.map(|(name, flood)| row(format!("flood of {name}"), flood, "")));
    rows.extend(floods.map(|(name, flood)| {
        row(format!("limited flood of {name}"), flood, RATE_LIMITS).without_reference()
    }));
    rows
}
