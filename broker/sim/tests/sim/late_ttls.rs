//! `allow_msg_ttl` also applies to the messages that were copied before it was turned on.

use std::time::Duration;

use engine::bus::Outgoing;
use serde_json::json;
use sim::scenario::{client, perform, play, publish, store};
use tokio::time::sleep;

#[test]
fn copied_messages_expire_by_the_time_at_which_they_were_stored() {
    for mut copy in [
        json!({"mirror": {"name": "S"}}),
        json!({"sources": [{"name": "S"}]}),
    ] {
        play(async |cluster| {
            let mut client = client(cluster, "one");
            let origin = json!({"name": "S", "subjects": ["s"], "allow_msg_ttl": true});
            perform(&mut client, "STREAM.CREATE.S", &origin).await;
            (copy["name"], copy["num_replicas"]) = ("M".into(), 3.into());
            perform(&mut client, "STREAM.CREATE.M", &copy).await;
            publish(&mut client).await;
            for ttl in ["4s", "8s"] {
                let headers = format!("NATS/1.0\r\nNats-TTL: {ttl}\r\n\r\n").into();
                store(
                    &mut client,
                    Outgoing {
                        headers,
                        ..Outgoing::new("s", "x")
                    },
                )
                .await;
            }
            for (allows, wait_s, left) in [(false, 6, 3), (true, 0, 2), (true, 4, 1)] {
                sleep(Duration::from_secs(wait_s)).await;
                copy["allow_msg_ttl"] = allows.into();
                let info = perform(&mut client, "STREAM.UPDATE.M", &copy).await;
                assert_eq!(info["state"]["messages"], left);
            }
        });
    }
}
