//! Updates each field of the stream's configuration.

use jetstream::StreamConfig;
use sim::scenario::ask;

use super::*;

const HOUR_NS: u64 = 3_600_000_000_000;
const NO_SPACE: u64 = 10047;
const INVALID: u64 = 10052;

/// The fields of the configuration type, which its parser lists when it meets an unknown one.
fn fields() -> Vec<String> {
    let error = serde_json::from_value::<StreamConfig>(json!({"?": 0})).expect_err("it is unknown");
    error
        .to_string()
        .split('`')
        .skip(3)
        .step_by(2)
        .map(str::to_owned)
        .collect()
}

/// The values to try in turn, each with the code of the error that refuses it.
fn cases(field: &str) -> Vec<(Value, Option<u64>)> {
    let works = |values: Value| {
        Vec::from_iter(
            values
                .as_array()
                .expect("a list")
                .iter()
                .map(|it| (it.clone(), None)),
        )
    };
    let refused = |value: Value, code: u64| vec![(value, Some(code))];
    match field {
        "name" => refused(json!("T"), 10056),
        "storage" => refused(json!("memory"), INVALID),
        "mirror" => refused(json!({"name": "T"}), 10034),
        "persist_mode" => refused(json!("async"), INVALID),
        "allow_msg_counter" => refused(json!(true), INVALID),
        "allow_msg_schedules" => refused(json!(true), NO_SPACE),
        "subject_delete_marker_ttl" => refused(json!(HOUR_NS), NO_SPACE),
        "metadata" => [
            ("never", Some(NO_SPACE)),
            ("soon", Some(INVALID)),
            ("30d", None),
        ]
        .map(|(after, code)| (json!({"weir.archive.after": after}), code))
        .into(),
        "description" => works(json!(["large"])),
        "subjects" => works(json!([["s.*", "t"]])),
        "retention" => works(json!(["interest", "limits"])),
        "max_consumers" | "first_seq" => works(json!([5, 0])),
        "max_msgs" => works(json!([MESSAGES - 15])),
        "max_bytes" => works(json!([(MESSAGES - 30) * PAYLOAD_BYTES])),
        "max_msgs_per_subject" => works(json!([MESSAGES / 7 - 10])),
        "max_age" | "duplicate_window" => works(json!([HOUR_NS])),
        "max_msg_size" => works(json!([100])),
        "discard" => works(json!(["new"])),
        "num_replicas" => works(json!([3, 1])),
        "placement" => works(json!([{"tags": ["high"]}])),
        "sources" => works(json!([[{"name": "T"}], []])),
        "compression" => works(json!(["s2", "none"])),
        "subject_transform" => works(json!([{"src": "t", "dest": "s.t"}])),
        "republish" => works(json!([{"src": "s.>", "dest": "r.>"}])),
        "consumer_limits" => works(json!([{"max_ack_pending": 5000}])),
        "allow_direct" => works(json!([false, true])),
        "no_ack"
        | "mirror_direct"
        | "discard_new_per_subject"
        | "allow_rollup_hdrs"
        | "allow_atomic"
        | "allow_batched" => works(json!([true, false])),
        "allow_msg_ttl" | "deny_delete" | "deny_purge" | "sealed" => works(json!([true])),
        _ => panic!("{field} has no case for a stream that is larger than its volume"),
    }
}

#[test]
fn every_field_has_a_case() {
    assert!(fields().iter().any(|it| it == "name"));
    assert!(fields().iter().all(|field| !cases(field).is_empty()));
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn every_update_works_or_changes_nothing() {
    play(&plan(), 1, MESSAGES, async |cluster| {
        // It keeps the messages under interest retention.
        let consumer =
            json!({"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}});
        request(cluster, "CONSUMER.CREATE.S.C", consumer).await;
        let mut fields = fields();
        // These rule out other settings.
        let last = ["discard", "discard_new_per_subject", "deny_purge", "sealed"];
        fields.sort_by_key(|field| last.iter().position(|it| it == field));
        let mut wrong = Vec::new();
        for field in fields {
            println!("updating {field}");
            for (value, code) in cases(&field) {
                let before = info(cluster).await;
                let config = changed(cluster, json!({field.clone(): value})).await;
                let answer = ask(&mut client(cluster, "admin"), "STREAM.UPDATE.S", &config).await;
                if answer["error"]["err_code"].as_u64() != code {
                    wrong.push(format!("{field} = {value}: {}", answer["error"]));
                }
                // Two passes act on the change.
                sleep(Duration::from_secs(2)).await;
                let after = info(cluster).await;
                if code.is_some() {
                    assert_eq!(
                        (&after["config"], &after["state"]),
                        (&before["config"], &before["state"])
                    );
                }
                if after["config"]["allow_direct"] == true {
                    let replicas = after["config"]["num_replicas"].as_u64().expect("a number");
                    assert_whole(cluster, "S", replicas as usize, MESSAGES).await;
                }
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    });
}

#[test]
fn a_stream_that_fits_gets_delete_markers_for_its_archived_messages() {
    let messages = VOLUME_BYTES / 3 / PAYLOAD_BYTES;
    play(&plan(), 3, messages, async |cluster| {
        update(cluster, json!({"subject_delete_marker_ttl": HOUR_NS})).await;
        until("the segments have returned", || {
            let mut locals = cluster
                .engines_at(0)
                .filter_map(|it| it.replica(ACCOUNT, "S"));
            locals
                .all(|it| it.replica.read(|it| it.store().archived().1) == 0)
                .then_some(())
        })
        .await;
        update(
            cluster,
            json!({"max_age": 2_000_000_000, "duplicate_window": 1_000_000_000}),
        )
        .await;
        assert_eq!(info(cluster).await["state"]["last_seq"], messages + 7);
    });
}

#[test]
fn an_update_is_refused_if_one_follower_lacks_space() {
    play(&plan(), 3, VOLUME_BYTES / PAYLOAD_BYTES, async |cluster| {
        for leader in [cluster.leader_of("S"), cluster.meta_leader(0)] {
            cluster.brokers[&leader.expect("there is one")]
                .fs
                .set_capacity_bytes(None);
        }
        let config = changed(cluster, json!({"allow_msg_schedules": true})).await;
        let answer = ask(&mut client(cluster, "admin"), "STREAM.UPDATE.S", &config).await;
        assert_eq!(answer["error"]["err_code"], NO_SPACE, "{answer}");
    });
}

#[test]
fn an_update_is_refused_if_a_replica_that_it_adds_lacks_space() {
    play(&plan(), 1, VOLUME_BYTES / PAYLOAD_BYTES, async |cluster| {
        let leader = cluster.leader_of("S").expect("there is one");
        cluster.brokers[&leader].fs.set_capacity_bytes(None);
        let changes = json!({"allow_msg_schedules": true, "num_replicas": 3});
        let config = changed(cluster, changes).await;
        let answer = ask(&mut client(cluster, "admin"), "STREAM.UPDATE.S", &config).await;
        assert_eq!(answer["error"]["err_code"], NO_SPACE, "{answer}");
        update(cluster, json!({"allow_msg_schedules": true})).await;
    });
}
