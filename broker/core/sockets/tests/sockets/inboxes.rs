//! Private inboxes, for clients and for leafnodes.

use identity::{PermissionRules, SubjectRules};

use crate::leaf::bound_leaf;
use crate::support::{Server, Users, options};

/// A server whose user `web` may subscribe to everything but one subject.
async fn server() -> Server {
    let rules = PermissionRules {
        subscribe: SubjectRules {
            allow: None,
            deny: vec!["secret".to_owned()],
        },
        ..PermissionRules::default()
    };
    let users = vec![("web", "$G", rules.with_private_inboxes())];
    Server::with(options("HUB"), Users { users }).await
}

fn publish_replies_then_news(server: &Server) {
    for subject in ["_INBOX.other.1", "_INBOX.own.1", "news"] {
        server.say(subject);
    }
}

#[tokio::test]
async fn a_client_receives_only_the_inbox_that_it_names() {
    let server = server().await;
    let mut client = server.connect().await;
    client
        .send("CONNECT {\"verbose\":false,\"user\":\"web\"}\r\nSUB _INBOX.> 1\r\n")
        .await;
    client
        .expect("-ERR 'Permissions Violation for Subscription to \"_INBOX.>\"'\r\n")
        .await;
    client
        .send("SUB > 2\r\nSUB *.*.* pool 3\r\nSUB _INBOX.own.* 4\r\n")
        .await;
    client.sync().await;
    publish_replies_then_news(&server);
    client
        .expect("MSG _INBOX.own.1 4 0\r\n\r\nMSG news 2 0\r\n\r\n")
        .await;
}

#[tokio::test]
async fn a_leafnode_receives_only_the_inbox_that_it_names() {
    let hub = server().await;
    let settings = hub.accept_leaves(|_| {}).await;
    let mut leaf = bound_leaf(&settings, r#"{"user":"web"}"#).await;
    leaf.send("LS+ _INBOX.>\r\nLS+ >\r\nLS+ *.*.* pool 1\r\nLS+ _INBOX.own.*\r\n")
        .await;
    leaf.sync().await;
    publish_replies_then_news(&hub);
    leaf.expect("LMSG _INBOX.own.1 0\r\n\r\nLMSG news 0\r\n\r\n")
        .await;
}
