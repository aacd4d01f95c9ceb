//! The login on the monitoring port, which the operator turns on and off with a reload.

use std::net::{Ipv4Addr, SocketAddr};

use e2e::{Broker, Setup, until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;

/// The digest is that of `secret`.
const REQUIRED: &str = "server_metadata { weir_monitor_token_sha256: \
                        \"2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b\" }";

/// Whether a peer gets this status. It connects from the loopback address from which a mesh's sidecar relays.
async fn responds(port: u16, path: &str, token: Option<&str>, status: u16) -> bool {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from(([127, 0, 0, 6], 0))).unwrap();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut stream = socket.connect(address).await.unwrap();
    let login = token.map(|token| format!("Authorization: Bearer {token}\r\n"));
    let request = format!("GET {path} HTTP/1.0\r\n{}\r\n", login.unwrap_or_default());
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response.starts_with(&format!("HTTP/1.0 {status} "))
}

#[tokio::test]
async fn only_health_and_metrics_are_open_while_a_login_is_required() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(Setup::alone("alone", dir.path())).await;
    let port = broker.setup.monitor_port;
    assert!(responds(port, "/jsz", None, 200).await);

    broker.reconfigure(REQUIRED);
    until("the pages are closed", async || {
        responds(port, "/jsz", None, 401)
            .await
            .then_some(())
            .ok_or("not yet")
    })
    .await;
    for path in ["/healthz?js-server-only=true", "/safez", "/metrics"] {
        assert!(responds(port, path, None, 200).await, "{path}");
    }
    for path in ["/", "/varz", "/jsz?streams=true", "/quorumz", "/diagz"] {
        assert!(responds(port, path, None, 401).await, "{path}");
        assert!(responds(port, path, Some("other"), 401).await, "{path}");
        assert!(responds(port, path, Some("secret"), 200).await, "{path}");
    }
    let forwarded = broker.setup.json("/varz").await;
    assert_eq!(forwarded["server_name"], "alone");

    broker.reconfigure("");
    until("the pages are open", async || {
        responds(port, "/jsz", None, 200)
            .await
            .then_some(())
            .ok_or("not yet")
    })
    .await;
}
