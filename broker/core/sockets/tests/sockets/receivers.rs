//! Which consumers may deliver to the inboxes of clients and leafnodes. The tests stand in for the stream's leader.

use identity::{PermissionRules, SubjectRules};
use sockets::Publish;
use tokio::net::TcpStream;

use crate::leaf::bound_leaf;
use crate::support::{Client, Server, Users, options};

const OWN_ACK: &str = "$JS.ACK.S.own.1.1.1.0.0";
const OTHER_ACK: &str = "$JS.ACK.S.other.1.1.1.0.0";
const CUSTOM_INBOX: &str = "deliver.web.Zk3vXo1TzLw8Kq3vXo1TzL";

/// A server whose user `worker` may use only the consumer `own` and the keys `own.*`, and whose user `admin` is unrestricted.
async fn server() -> Server {
    let allow = |subjects: &[&str]| SubjectRules {
        allow: Some(subjects.iter().map(|it| (*it).to_owned()).collect()),
        deny: Vec::new(),
    };
    let worker = PermissionRules {
        publish: allow(&[
            "$JS.API.CONSUMER.MSG.NEXT.S.own",
            "$JS.ACK.S.own.>",
            "$JS.edge.>",
            "$JS.API.CONSUMER.CREATE.KV_b.*.$KV.b.own.*",
        ]),
        subscribe: allow(&["_INBOX.>", "_INBOX.named", "deliver.>"]),
        ..PermissionRules::default()
    };
    let users = vec![
        ("worker", "$G", worker),
        ("admin", "$G", PermissionRules::default()),
    ];
    Server::with(options("HUB"), Users { users }).await
}

async fn subscriber(server: &Server, user: &str, subject: &str) -> Client<TcpStream> {
    let mut client = server.connect().await;
    let connect = format!("CONNECT {{\"verbose\":false,\"user\":\"{user}\"}}\r\n");
    client.send(format!("{connect}SUB {subject} 1\r\n")).await;
    client.sync().await;
    client
}

/// Returns whether the delivery reached a subscriber.
fn deliver(server: &Server, subject: &str, ack: &str) -> bool {
    let publish = Publish {
        subject: subject.as_bytes(),
        reply: ack.as_bytes(),
        ..Publish::default()
    };
    let router = &server.hub.router;
    router.publish(&router.account("$G"), &publish)
}

/// The end of a notice's operation: its reply subject, size and payload.
fn notice(inbox: &str) -> String {
    let payload = format!("{{withdrawn}}\n{inbox}");
    format!("$JS.WITHDRAWN {}\r\n{payload}\r\n", payload.len())
}

async fn expect_notice(leader: &mut Client<TcpStream>, inbox: &str) {
    let message = format!("MSG {OTHER_ACK} 1 {}", notice(inbox));
    leader.expect(message).await;
}

#[tokio::test]
async fn a_refused_delivery_suspends_a_literal_subscription_and_is_reported() {
    let server = server().await;
    let mut leader = subscriber(&server, "admin", "$JS.ACK.>").await;
    let mut worker = subscriber(&server, "worker", "_INBOX.a").await;
    assert!(deliver(&server, "_INBOX.a", OWN_ACK));
    assert!(!deliver(&server, "_INBOX.a", OTHER_ACK));
    let error = "-ERR 'Permissions Violation for Subscription to \"_INBOX.a\" (sid \"1\")'";
    let expected = format!("MSG _INBOX.a 1 {OWN_ACK} 0\r\n\r\n{error}\r\n");
    worker.expect(expected).await;
    expect_notice(&mut leader, "_INBOX.a").await;
    assert!(!server.has_interest("_INBOX.a"));
}

#[tokio::test]
async fn a_watcher_delivers_only_the_keys_that_its_receiver_may_still_watch() {
    let server = server().await;
    let _worker = subscriber(&server, "worker", "_INBOX.a").await;
    let router = &server.hub.router;
    for (key, is_delivered) in [("$KV.b.own.a", true), ("$KV.b.other", false)] {
        let publish = Publish {
            subject: b"_INBOX.a",
            shown: key.as_bytes(),
            reply: b"$JS.ACK.KV_b.watcher.1.1.1.0.0",
            ..Publish::default()
        };
        let account = router.account("$G");
        assert_eq!(router.publish(&account, &publish), is_delivered, "{key}");
    }
}

#[tokio::test]
async fn a_wildcard_inbox_keeps_receiving_replies() {
    let server = server().await;
    let mut leader = subscriber(&server, "admin", "$JS.ACK.>").await;
    let mut worker = subscriber(&server, "worker", "_INBOX.a.*").await;
    assert!(!deliver(&server, "_INBOX.a.1", OTHER_ACK));
    expect_notice(&mut leader, "_INBOX.a.1").await;
    server.say("_INBOX.a.2");
    worker.expect("MSG _INBOX.a.2 1 0\r\n\r\n").await;
}

#[tokio::test]
async fn an_inbox_with_a_custom_prefix_is_checked() {
    let server = server().await;
    let mut leader = subscriber(&server, "admin", "$JS.ACK.>").await;
    let _worker = subscriber(&server, "worker", CUSTOM_INBOX).await;
    assert!(deliver(&server, CUSTOM_INBOX, OWN_ACK));
    assert!(!deliver(&server, CUSTOM_INBOX, OTHER_ACK));
    expect_notice(&mut leader, CUSTOM_INBOX).await;
}

#[tokio::test]
async fn a_permission_to_subscribe_keeps_its_meaning() {
    let server = server().await;
    for (filter, subject) in [
        ("deliver.orders", "deliver.orders"),
        ("_INBOX.named", "_INBOX.named"),
        ("_INBOX.>", "_INBOX.observed"),
        ("deliver.>", CUSTOM_INBOX),
    ] {
        let mut worker = subscriber(&server, "worker", filter).await;
        assert!(deliver(&server, subject, OTHER_ACK), "{filter}");
        let expected = format!("MSG {subject} 1 {OTHER_ACK} 0\r\n\r\n");
        worker.expect(expected).await;
    }
}

#[tokio::test]
async fn a_refusal_does_not_disturb_the_owner_of_an_inbox() {
    let server = server().await;
    let mut leader = subscriber(&server, "admin", "$JS.ACK.>").await;
    let mut owner = subscriber(&server, "admin", "_INBOX.a.1").await;
    let mut worker = subscriber(&server, "worker", "_INBOX.a.*").await;
    assert!(deliver(&server, "_INBOX.a.1", OTHER_ACK));
    let expected = format!("MSG _INBOX.a.1 1 {OTHER_ACK} 0\r\n\r\n");
    owner.expect(expected).await;
    worker.sync().await;
    leader.sync().await;
}

#[tokio::test]
async fn a_leafnode_receives_only_from_the_consumers_that_it_may_use() {
    let hub = server().await;
    let settings = hub.accept_leaves(|_| {}).await;
    let mut leaf = bound_leaf(&settings, r#"{"user":"worker"}"#).await;
    leaf.send("LS+ _INBOX.a\r\n").await;
    leaf.flush().await;
    let mut leader = subscriber(&hub, "admin", "$JS.ACK.>").await;
    assert!(deliver(&hub, "_INBOX.a", OWN_ACK));
    assert!(!deliver(&hub, "_INBOX.a", OTHER_ACK));
    expect_notice(&mut leader, "_INBOX.a").await;
    assert!(!hub.has_interest("_INBOX.a"));
}

#[tokio::test]
async fn a_wide_permission_counts_if_another_server_has_an_api_below_it() {
    let hub = server().await;
    let settings = hub.accept_leaves(|_| {}).await;
    let mut leaf = bound_leaf(&settings, r#"{"user":"admin"}"#).await;
    let _worker = subscriber(&hub, "worker", "_INBOX.a.*").await;
    for (interest, is_delivered) in [("$JS.edge.>", false), ("$JS.edge.API.CONSUMER.>", true)] {
        leaf.send(format!("LS+ {interest}\r\n")).await;
        leaf.flush().await;
        assert_eq!(
            deliver(&hub, "_INBOX.a.1", OTHER_ACK),
            is_delivered,
            "{interest}"
        );
    }
}

#[tokio::test]
async fn a_notice_from_a_leafnode_passes_only_for_its_own_inboxes() {
    let hub = server().await;
    let settings = hub.accept_leaves(|_| {}).await;
    let mut leaf = bound_leaf(&settings, r#"{"user":"admin"}"#).await;
    let mut leader = subscriber(&hub, "admin", "$JS.ACK.>").await;
    let _owner = subscriber(&hub, "admin", "_INBOX.other").await;
    for inbox in ["_INBOX.other", "_INBOX.own"] {
        let operations = format!("LS+ {inbox}\r\nLMSG {OTHER_ACK} {}", notice(inbox));
        leaf.send(operations).await;
    }
    expect_notice(&mut leader, "_INBOX.own").await;
}

#[tokio::test]
async fn a_client_cannot_send_a_notice() {
    let server = server().await;
    let mut client = subscriber(&server, "admin", "$JS.ACK.>").await;
    let operation = format!("PUB {OTHER_ACK} {}", notice("_INBOX.other"));
    client.send(operation).await;
    let error = client.line().await;
    assert!(error.starts_with("-ERR 'Permissions Violation"), "{error}");
    client.sync().await;
}
