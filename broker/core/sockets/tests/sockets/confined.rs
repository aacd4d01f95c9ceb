//! Confined users, as clients and as leafnodes.

use std::sync::Arc;

use identity::{Login, PermissionRules, Permissions, SubjectRules};
use tokio::net::TcpStream;

use crate::leaf::bound_leaf;
use crate::login::{Changing, Shared};
use crate::support::{Client, Server, Users, options};

const CREATE: &str = "$JS.API.CONSUMER.CREATE.KV_b";
const GET: &str = "$JS.API.STREAM.MSG.GET.KV_b";
const DELETE: &str = "$JS.API.CONSUMER.DELETE.KV_b.w";
const ROLLUP: &str = "NATS/1.0\r\nNats-Rollup: all\r\n\r\n";

fn rules(is_confined: bool) -> PermissionRules {
    let allow = |subjects: &[&str]| SubjectRules {
        allow: Some(subjects.iter().map(|it| (*it).to_owned()).collect()),
        deny: Vec::new(),
    };
    PermissionRules {
        publish: allow(&[
            "own.*",
            "$JS.API.CONSUMER.CREATE.KV_b.*.$KV.b.own.*",
            "$JS.API.CONSUMER.DELETE.KV_b.*",
            "$JS.API.DIRECT.GET.KV_b.$KV.b.own.*",
        ]),
        subscribe: allow(&["_INBOX.>"]),
        is_confined,
        ..PermissionRules::default()
    }
}

async fn server() -> Server {
    let users = vec![
        ("web", "$G", rules(true)),
        ("root", "$G", PermissionRules::default()),
    ];
    Server::with(options("HUB"), Users { users }).await
}

async fn connect(server: &Server, user: &str) -> Client<TcpStream> {
    let mut client = server.connect().await;
    let options = format!(r#"{{"verbose":false,"pedantic":false,"headers":true,"user":"{user}"}}"#);
    client.send(format!("CONNECT {options}\r\n")).await;
    client.sync().await;
    client
}

/// An operation with headers and no payload.
fn with_headers(line: &str, block: &str) -> String {
    format!("{line} {0} {0}\r\n{block}\r\n", block.len())
}

/// An operation with a payload and no headers.
fn with_payload(line: &str, payload: &str) -> String {
    format!("{line} {}\r\n{payload}\r\n", payload.len())
}

fn get_of(key: &str) -> String {
    format!(r#"{{"last_by_subj":"$KV.b.{key}"}}"#)
}

/// A watcher that delivers to `_INBOX.w`.
fn watcher_of(keys: &str) -> String {
    let delivery = r#""deliver_subject":"_INBOX.w","ack_policy":"none""#;
    format!(r#"{{"config":{{{delivery},"filter_subject":"$KV.b.{keys}"}}}}"#)
}

fn owned_by(user: &str) -> String {
    format!("NATS/1.0\r\nWeir-Consumer-Owner: {user}\r\n\r\n")
}

fn violation(what: &str) -> String {
    format!("-ERR 'Permissions Violation for Publish {what}'\r\n")
}

#[tokio::test]
async fn a_client_reaches_nothing_indirectly() {
    let server = server().await;
    let mut observer = connect(&server, "root").await;
    observer.send("SUB > 1\r\n").await;
    observer.sync().await;
    let mut client = connect(&server, "web").await;
    for (operation, refused) in [
        (
            "PUB own.a other 0\r\n\r\n".to_owned(),
            "with Reply of \"other\"",
        ),
        ("PUB own.> 0\r\n\r\n".to_owned(), "to \"own.>\""),
        (with_headers("HPUB own.a", ROLLUP), "to \"own.a\""),
    ] {
        client.send(operation).await;
        client.expect(violation(refused)).await;
    }
    client.send("PUB own.b _INBOX.a 0\r\n\r\n").await;
    observer.expect("MSG own.b 1 _INBOX.a 0\r\n\r\n").await;

    let forged = with_headers(&format!("HPUB {DELETE} _INBOX.a"), &owned_by("root"));
    let marked = with_headers(&format!("HMSG {DELETE} 1 _INBOX.a"), &owned_by("web"));
    for request in [format!("PUB {DELETE} _INBOX.a 0\r\n\r\n"), forged] {
        client.send(request).await;
        observer.expect(&marked).await;
    }
}

#[tokio::test]
async fn a_request_may_name_the_users_keys_in_its_payload() {
    let server = server().await;
    let mut observer = connect(&server, "root").await;
    observer.send("SUB > 1\r\n").await;
    observer.sync().await;
    let mut client = connect(&server, "web").await;
    for (subject, payload) in [(GET, get_of("other")), (CREATE, watcher_of(">"))] {
        let request = with_payload(&format!("PUB {subject} _INBOX.a"), &payload);
        client.send(request).await;
        client.expect(violation(&format!("to {subject:?}"))).await;
    }

    let get = get_of("own.a");
    let request = with_payload(&format!("PUB {GET} _INBOX.a"), &get);
    client.send(request).await;
    let received = with_payload(&format!("MSG {GET} 1 _INBOX.a"), &get);
    observer.expect(received).await;

    let watcher = watcher_of("own.*");
    let request = with_payload(&format!("PUB {CREATE} _INBOX.a"), &watcher);
    client.send(request).await;
    let block = owned_by("web");
    let sizes = format!("{} {}", block.len(), block.len() + watcher.len());
    let received = format!("HMSG {CREATE} 1 _INBOX.a {sizes}\r\n{block}{watcher}\r\n");
    observer.expect(received).await;
}

#[tokio::test]
async fn a_refused_api_request_gets_a_response() {
    let server = server().await;
    let mut client = connect(&server, "web").await;
    client.send("SUB _INBOX.a.* 1\r\n").await;
    let request = with_payload(&format!("PUB {CREATE} _INBOX.a.1"), &watcher_of(">"));
    client.send(request).await;
    client.expect(violation(&format!("to {CREATE:?}"))).await;
    let error = r#"{"error":{"code":403,"description":"permissions violation: the user's grants do not cover this request or all of its keys"}}"#;
    client.expect(with_payload("MSG _INBOX.a.1 1", error)).await;
}

#[tokio::test]
async fn a_leafnode_loses_only_the_messages_that_reach_too_far() {
    let hub = server().await;
    let settings = hub.accept_leaves(|_| {}).await;
    let mut leaf = bound_leaf(&settings, r#"{"user":"web","headers":true}"#).await;
    let heard = hub.hear("own.*", None);
    leaf.send("LMSG own.reply other 0\r\n\r\n").await;
    leaf.send(with_headers("HMSG own.rollup", ROLLUP)).await;
    leaf.send("LMSG own.plain _INBOX.a 0\r\n\r\n").await;
    leaf.flush().await;
    assert_eq!(heard.all(), ["own.plain"]);
}

#[tokio::test]
async fn a_recheck_confines_a_connected_client() {
    let login = |rules| Login {
        permissions: Permissions::new(rules),
        ..Login::unrestricted("A", "web")
    };
    let current = Arc::new(Changing::default());
    let mut wide = rules(false);
    wide.subscribe.allow = None;
    *current.0.lock() = Ok(login(wide));
    let server = Server::with(options("HUB"), Shared(current.clone())).await;
    let mut client = connect(&server, "web").await;
    client
        .send("SUB other 1\r\nPUB own.a other 0\r\n\r\n")
        .await;
    client.sync().await;

    *current.0.lock() = Ok(login(rules(true)));
    server.hub.reauthenticate_all();
    client
        .expect("-ERR 'Permissions Violation for Subscription to \"other\" (sid \"1\")'\r\n")
        .await;
    client.send("PUB own.a other 0\r\n\r\n").await;
    client.expect(violation("with Reply of \"other\"")).await;
}
