//! Which expired messages are removed, and when.

use super::*;
use crate::session::QoS::ExactlyOnce;

fn expiring(payload: &str, seconds: u32) -> Message<&[u8]> {
    Message {
        expiry_seconds: Some(seconds),
        ..message("a", payload)
    }
}

/// MQTT-4.3.3-7.
#[test]
fn a_message_whose_delivery_has_begun_outlasts_its_expiry() {
    for fails_over in [false, true] {
        let mut world = World::new(Limits::default());
        world.absent("away", &["a"]);
        let reader = world.device("reader");
        world.subscribe(reader, "a", ExactlyOnce);
        let writer = world.device("writer");
        let started = Message {
            qos: ExactlyOnce,
            ..expiring("started", 2)
        };
        assert_eq!(world.publish(writer, started), Outcome::Done);
        assert_eq!(world.deliveries(reader).len(), 1);
        world.disconnect(reader, false);
        world.publish(writer, expiring("queued", 2));
        if fails_over {
            world.fail_over();
        }
        world.wait(10);
        assert_eq!(world.stored_messages(), 1);
        let reader = world.device("reader");
        assert_eq!(world.drain(reader), ["started"]);
        // The absent session still claims it.
        assert_eq!(world.stored_messages(), 0);
    }
}

#[test]
fn each_queued_message_is_removed_after_its_own_expiry() {
    for fails_over in [false, true] {
        let mut world = World::new(Limits::default());
        world.absent("away", &["a"]);
        let writer = world.device("writer");
        world.publish(writer, message("a", "lasting"));
        for seconds in [15, 5, 10] {
            world.publish(writer, expiring("x", seconds));
        }
        if fails_over {
            world.fail_over();
        }
        for left in [4, 3, 2, 1] {
            assert_eq!(world.stored_messages(), left);
            world.wait(4);
        }
        assert!(world.store.expiry.is_idle());
        let away = world.device("away");
        assert_eq!(world.drain(away), ["lasting"]);
    }
}
