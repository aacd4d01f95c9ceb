//! The reasons in disconnect events.

use std::sync::Arc;

use identity::Login;
use sockets::{AuthFailure, ClientEvent};
use tokio::{sync::mpsc, time::timeout};

use crate::{
    login::{Changing, Shared},
    support::{DEADLINE, MODERN, Server, options},
};

#[tokio::test]
async fn disconnect_events_have_the_reasons_of_nats_server() {
    const VIOLATION: &str = "-ERR 'Authorization Violation'\r\n";
    let next = Arc::new(Changing::default());
    let server = Server::with(options("NAUTH"), Shared(next.clone())).await;
    let (sender, mut reasons) = mpsc::unbounded_channel();
    server.hub.shared.on_client_change(Arc::new(move |event| {
        if let ClientEvent::Disconnected(connection) = event {
            sender.send(connection.reason.unwrap().name()).ok();
        }
    }));
    let error = format!("{MODERN}-ERR 'x'\r\n");
    for (outcome, input, output, reason) in [
        (
            Err(AuthFailure::ProxyRequired),
            MODERN,
            VIOLATION,
            "Proxy Required",
        ),
        (
            Err(AuthFailure::ProxyNotTrusted),
            MODERN,
            VIOLATION,
            "Proxy Not Trusted",
        ),
        (
            Err(AuthFailure::Violation),
            "SUB a 1\r\n",
            VIOLATION,
            "Authentication Failure",
        ),
        (
            Ok(Login::unrestricted("A", "u")),
            error.as_str(),
            "",
            "Parse Error",
        ),
    ] {
        *next.0.lock() = outcome;
        let mut client = server.connect().await;
        client.send(input).await;
        assert_eq!(client.rest().await, output);
        drop(client);
        assert_eq!(timeout(DEADLINE, reasons.recv()).await, Ok(Some(reason)));
    }
}

#[tokio::test]
async fn a_changed_scope_closes_its_users_without_an_error() {
    let scoped = |hash| Login {
        scope_hash: Some(hash),
        ..Login::unrestricted("A", "u")
    };
    let next = Arc::new(Changing(Ok(scoped(1)).into()));
    let server = Server::with(options("NAUTH"), Shared(next.clone())).await;
    let mut client = server.modern().await;
    *next.0.lock() = Ok(scoped(2));
    server.hub.reauthenticate("A");
    client.expect_end().await;
    assert_eq!(
        server.first_close_reason().await,
        Some("Authentication Failure")
    );
}
