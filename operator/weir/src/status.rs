//! `weir status`: clusters, servers, leaders, replicas, and why something is not ready.

use api::cluster::LISTENERS_ENCRYPTED;
use serde_json::Value;

use crate::kubernetes::{self, Found, KINDS, Where};
use crate::table::table;

pub async fn run(place: &Where) -> anyhow::Result<()> {
    let all = kubernetes::read(place).await?;
    let mut text = status(&all);
    let lacks_operator = kubernetes::lacks_operator(place.kubeconfig.client().await?).await;
    if lacks_operator {
        text += "warning: no pod of the operator is ready, so these statuses may be out of date\n";
    }
    let resources = Vec::from_iter(all.iter().map(Found::summary));
    crate::output::report(
        text,
        serde_json::json!({"resources": resources, "operator_missing": lacks_operator}),
    )
}

fn status(all: &[Found]) -> String {
    if all.is_empty() {
        return "no Weir resources found; use -n for another namespace, or -A for all\n".to_owned();
    }
    let mut text = String::new();
    for cluster in all.iter().filter(|found| found.kind == "Cluster") {
        text += &of_cluster(cluster);
    }
    text += &of_streams(all);
    text += &of_blocked_consumers(all);
    text += &of_bridges(all);
    text += &counts(all);
    let waiting = all.iter().filter(|found| !found.is_ready());
    let waiting: String = waiting.map(not_ready).collect();
    if !waiting.is_empty() {
        text += &format!("not ready\n{waiting}");
    }
    text + &crate::unmanaged::describe(all)
}

fn not_ready(found: &Found) -> String {
    let stalled = found
        .condition(api::status::STALLED)
        .filter(|it| it.0 == "True");
    let remedy = stalled.and_then(|it| api::Reason::parse(it.1)?.explanation().remedy);
    format!(
        "  {}\n{}",
        found.why(),
        remedy.map(|it| format!("    {it}\n")).unwrap_or_default()
    )
}

fn of_cluster(cluster: &Found) -> String {
    let status = &cluster.status;
    let servers = word(&status["servers"]);
    let leader = word(&status["metaLeader"]);
    let mut text = format!(
        "{}: {servers} servers ready, meta leader {leader}\n",
        cluster.id()
    );
    for type_ in [
        "Available",
        "QuorumHealthy",
        "SafeToRestart",
        "Upgrading",
        "Resizing",
        "ConfigApplied",
        "ServersApart",
        "ZoneTolerant",
        "Stalled",
    ] {
        let expected = if matches!(type_, "Upgrading" | "Resizing" | "Stalled") {
            "False"
        } else {
            "True"
        };
        if let Some((found, reason, message)) = cluster.condition(type_)
            && (found != expected || reason == api::Reason::WaitingForApproval.as_str())
        {
            text += &format!("  {type_} is {found}: {reason}: {message}\n");
        }
    }
    if let Some((_, reason, message)) = cluster.condition(LISTENERS_ENCRYPTED)
        && reason == api::Reason::TlsAwaitsApproval.as_str()
    {
        text += &format!("  {LISTENERS_ENCRYPTED} is False: {reason}: {message}\n");
    }
    let members = status["members"].as_array().into_iter().flatten();
    let rows: Vec<[String; 6]> = members.map(member).collect();
    if !rows.is_empty() {
        let head = ["SERVER", "POOL", "NODE", "STATE", "STREAMS", "TAGS"];
        text += &table("  ", head, &rows);
    }
    text
}

fn member(member: &Value) -> [String; 6] {
    let mut states = vec![if member["healthy"] == true {
        "ready"
    } else {
        "not ready"
    }];
    // A broker that does not run cannot say whether it is up to date.
    if member["upToDate"] == false && member["healthy"] == true {
        states.push("restart pending");
    }
    if member["evacuating"] == true {
        states.push("evacuating");
    }
    let tags = member["tags"].as_array().into_iter().flatten();
    let tags: Vec<&str> = tags.filter_map(Value::as_str).collect();
    [
        word(&member["name"]),
        word(&member["pool"]),
        word(&member["node"]),
        states.join(", "),
        word(&member["streams"]),
        tags.join(","),
    ]
}

fn of_streams(all: &[Found]) -> String {
    let streams = all.iter().filter(|found| found.kind == "Stream");
    let rows: Vec<[String; 5]> = streams
        .map(|stream| {
            let name = stream.spec["name"].as_str().unwrap_or(&stream.name);
            [
                stream.id(),
                name.to_owned(),
                word(&stream.status["leader"]),
                replicas(&stream.status["replicas"]),
                word(&stream.status["messages"]),
            ]
        })
        .collect();
    if rows.is_empty() {
        return String::new();
    }
    table(
        "",
        ["RESOURCE", "STREAM", "LEADER", "FOLLOWERS", "MESSAGES"],
        &rows,
    )
}

/// Lists the blocked Consumers. They are ready, so no other section shows them.
fn of_blocked_consumers(all: &[Found]) -> String {
    let line = |consumer: &Found| match consumer.condition(api::status::DELIVERY_BLOCKED)? {
        ("True", reason, message) => Some(format!("{}: {reason}: {message}\n", consumer.id())),
        _ => None,
    };
    all.iter().filter_map(line).collect()
}

fn of_bridges(all: &[Found]) -> String {
    let bridges = all.iter().filter(|found| found.kind == "Bridge");
    let rows: Vec<[String; 5]> = bridges
        .map(|bridge| {
            let [source, sink, lag, position] =
                ["source", "sink", "lag", "position"].map(|field| word(&bridge.status[field]));
            [bridge.id(), source, sink, lag, position]
        })
        .collect();
    if rows.is_empty() {
        return String::new();
    }
    table("", ["RESOURCE", "SOURCE", "SINK", "LAG", "POSITION"], &rows)
}

fn replicas(replicas: &Value) -> String {
    let replicas = replicas.as_array().into_iter().flatten();
    let replicas = replicas.map(|replica| {
        let name = word(&replica["name"]);
        match (
            replica["current"] == true,
            replica["lag"].as_u64().unwrap_or_default(),
        ) {
            (true, _) => name,
            (false, 0) => format!("{name} (not current)"),
            (false, lag) => format!("{name} (lag {lag})"),
        }
    });
    let replicas: Vec<String> = replicas.collect();
    if replicas.is_empty() {
        return "-".to_owned();
    }
    replicas.join(", ")
}

/// The total and ready counts for each kind.
fn counts(all: &[Found]) -> String {
    let count = |kind: &str| {
        let of_kind = || all.iter().filter(move |found| found.kind == kind);
        let ready = of_kind().filter(|found| found.is_ready()).count();
        (of_kind().count(), ready)
    };
    let counts = KINDS.into_iter().filter_map(|kind| {
        let (all, ready) = count(kind);
        (all > 0).then(|| format!("{kind} {ready}/{all}"))
    });
    let counts: Vec<String> = counts.collect();
    format!("ready: {}\n", counts.join(", "))
}

fn word(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn found(kind: &'static str, spec: Value, status: Value) -> Found {
        Found {
            kind,
            namespace: "shop".to_owned(),
            name: "a".to_owned(),
            spec,
            status,
            outdated: None,
            unobserved_since: None,
        }
    }

    #[test]
    fn servers_replicas_and_reasons_are_shown() {
        let ready = json!({"type": "Ready", "status": "True"});
        let cluster = found(
            "Cluster",
            json!({}),
            json!({
                "conditions": [
                    ready,
                    {"type": "SafeToRestart", "status": "False", "reason": "R", "message": "m"},
                ],
                "servers": "2/3", "metaLeader": "a-0",
                "members": [{"name": "a-0", "pool": "default", "healthy": true, "upToDate": false}],
            }),
        );
        let stream = found(
            "Stream",
            json!({"name": "ORDERS"}),
            json!({
                "conditions": [{"type": "Ready", "status": "False", "reason": "NoLeader", "message": "wait"}],
                "leader": "a-0", "messages": 5,
                "replicas": [{"name": "a-1", "current": true}, {"name": "a-2", "lag": 7}],
            }),
        );
        let blocked = json!({"type": "DeliveryBlocked", "status": "True", "reason": "KeysBlocked", "message": "k"});
        let consumer = found(
            "Consumer",
            json!({}),
            json!({"conditions": [ready, blocked]}),
        );
        let text = status(&[cluster, stream, consumer]);
        for line in [
            "Cluster/shop/a: 2/3 servers ready, meta leader a-0",
            "  SafeToRestart is False: R: m",
            "  a-0     default  -     ready, restart pending  -",
            "Stream/shop/a  ORDERS  a-0     a-1, a-2 (lag 7)  5",
            "Consumer/shop/a: KeysBlocked: k",
            "ready: Cluster 1/1, Stream 0/1, Consumer 1/1",
            "  Stream/shop/a: NoLeader: wait",
        ] {
            assert!(
                text.lines().any(|found| found == line),
                "{line:?} in\n{text}"
            );
        }
        assert!(status(&[]).contains("-A"));
    }

    #[test]
    fn plaintext_is_shown_only_while_tls_awaits_approval() {
        for (reason, is_shown) in [("TlsAwaitsApproval", true), ("PlaintextRequested", false)] {
            let condition =
                json!({"type": LISTENERS_ENCRYPTED, "status": "False", "reason": reason});
            let cluster = found("Cluster", json!({}), json!({"conditions": [condition]}));
            assert_eq!(of_cluster(&cluster).contains(reason), is_shown, "{reason}");
        }
    }

    #[test]
    fn a_status_that_the_operator_has_not_updated_is_not_ready() {
        let shown = |metadata: Value| {
            let conditions = json!([{"type": "Ready", "status": "True"}]);
            let state = json!({"observedGeneration": 1, "conditions": conditions});
            let object = serde_json::from_value(json!({"metadata": metadata, "status": state}));
            status(&[kubernetes::found("User", object.expect("an object"))])
        };
        assert_eq!(shown(json!({"generation": 1})), "ready: User 1/1\n");
        assert!(shown(json!({"generation": 2})).contains("not reconciled yet"));
        let deleted = shown(json!({"deletionTimestamp": "2030-01-01T00:00:00Z"}));
        assert!(deleted.contains("User 0/1") && deleted.contains("being deleted"));
    }
}
