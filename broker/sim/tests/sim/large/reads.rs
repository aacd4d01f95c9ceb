//! A slow archive affects only the reads of archived messages.

use super::*;

const SEGMENTS: u64 = 24;
const LAST_SEQ: u64 = SEGMENTS * PER_SEGMENT + 1;

fn is_cached(cluster: &Cluster, seq: u64) -> bool {
    let mut locals = cluster
        .engines_at(0)
        .filter_map(|it| it.replica(ACCOUNT, "S"));
    locals.any(|it| it.replica.read(|machine| machine.store().get(seq).is_ok()))
}

/// Sends all gets at once, and returns the replies in the order of their arrival.
async fn get_all(cluster: &Cluster, call: &str, seqs: &[u64]) -> Vec<Received> {
    let (mut client, broker) = (
        client(cluster, "reader"),
        cluster.leader_of("S").expect("it has one"),
    );
    let (mut inbox, deadline) = (client.inbox(broker), Instant::now() + PATIENCE);
    for seq in seqs {
        let get = Outgoing {
            reply: Some(inbox.subject.clone().into()),
            ..Outgoing::new(format!("$JS.API.{call}.S"), json!({"seq": seq}).to_string())
        };
        client.publish(broker, &get);
    }
    let mut replies = Vec::new();
    for _ in seqs {
        replies.push(inbox.next(deadline).await.expect("each get has a reply"));
    }
    replies
}

#[test]
fn gets_fail_in_time_and_do_not_delay_others_while_the_archive_hangs() {
    play(&plan(), 1, LAST_SEQ, async |cluster| {
        cluster.world.archive.set_latency(Duration::from_secs(3600));
        for (call, error) in [
            ("STREAM.MSG.GET", "in time"),
            ("DIRECT.GET", "500 Archived"),
        ] {
            let replies = get_all(cluster, call, &Vec::from_iter(1..=LAST_SEQ)).await;
            assert!(
                replies[0].payload.len() as u64 >= PAYLOAD_BYTES,
                "the local message comes first"
            );
            for reply in &replies[1..] {
                assert!(format!("{reply:?}").contains(error), "{reply:?}");
            }
        }
        // More than may wait outside the queue.
        get_all(cluster, "DIRECT.GET", &[1; 1200]).await;
    });
}

#[test]
fn scattered_gets_run_concurrently_and_read_only_their_messages() {
    for is_encrypted in [false, true] {
        play(
            &Plan {
                is_encrypted,
                ..plan()
            },
            1,
            LAST_SEQ,
            async |cluster| {
                request(cluster, "STREAM.PURGE.S", json!({"seq": 3})).await;
                cluster.world.archive.set_latency(Duration::from_secs(3));
                let seqs = Vec::from_iter(
                    (0..SEGMENTS).map(|at| at * PER_SEGMENT + 1 + (at + 5) % PER_SEGMENT),
                );
                let replies = get_all(cluster, "DIRECT.GET", &seqs).await;
                for seq in seqs {
                    let payload = payload(seq);
                    assert!(replies.iter().any(|it| it.payload == payload), "{seq}");
                    assert!(!is_cached(cluster, seq), "{seq}");
                }
                // A download outlasts the get that began it.
                cluster.world.archive.set_latency(Duration::from_secs(6));
                assert!(direct_get(cluster, "S", 5).await.payload.is_empty());
                assert!(direct_get(cluster, "S", 5).await.payload == payload(5));
            },
        );
    }
}

#[test]
fn a_replay_reads_ahead_and_downloads_each_object_once() {
    play(&plan(), 1, LAST_SEQ, async |cluster| {
        let consumer =
            json!({"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "none"}});
        request(cluster, "CONSUMER.CREATE.S.C", consumer).await;
        let downloads = || -> u64 {
            let archives = cluster
                .engines_at(0)
                .filter_map(|it| it.env().archive.clone());
            archives
                .map(|it| it.numbers(std::iter::empty()).downloads)
                .sum()
        };
        let (mut reader, before) = (client(cluster, "reader"), downloads());
        for seq in 1..=LAST_SEQ {
            let pull = Outgoing::new("$JS.API.CONSUMER.MSG.NEXT.S.C", "1");
            assert!(
                reader
                    .request(pull, PATIENCE)
                    .await
                    .expect("a message")
                    .payload
                    == payload(seq)
            );
            if seq == PER_SEGMENT + 1 {
                until("the next segment is here", || {
                    is_cached(cluster, seq + PER_SEGMENT).then_some(())
                })
                .await;
            }
        }
        assert_eq!(downloads() - before, SEGMENTS);
    });
}

#[test]
fn an_object_that_was_compressed_is_read_whole() {
    play(&plan(), 1, 2 * PER_SEGMENT + 1, async |cluster| {
        let first = || cluster.world.archive.objects().into_keys().next();
        let before = first();
        update(cluster, json!({"compression": "s2"})).await;
        request(cluster, "STREAM.MSG.DELETE.S", json!({"seq": 2})).await;
        until("the object is replaced", || {
            (first() != before).then_some(())
        })
        .await;
        update(cluster, json!({"compression": "none"})).await;
        for archive in cluster.engines_at(0).flat_map(|it| &it.env().archive) {
            archive.trim_cache(VOLUME_BYTES, 0);
        }
        for (seq, is_read_whole) in [(5, true), (PER_SEGMENT + 5, false)] {
            assert!(!is_cached(cluster, seq));
            assert!(direct_get(cluster, "S", seq).await.payload == payload(seq));
            assert_eq!(is_cached(cluster, seq), is_read_whole);
        }
    });
}
