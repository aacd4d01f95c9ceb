//! Decides who may read which page, on a server that [requires a login](settings::monitor_login).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{Response, StatusCode, header};
use axum::middleware::Next;
use axum::response::IntoResponse;
use axum::serve::{IncomingStream, Listener};
use settings::monitor_login::{METADATA_KEY, digest};

use crate::Sources;
use crate::limits::LimitedListener;

/// The pages that need no login. Every other path does.
const OPEN: [&str; 3] = ["/healthz", "/safez", "/metrics"];

/// The sources of `kubectl port-forward`. Other loopback addresses do not count, because Istio's sidecar relays every peer
/// from 127.0.0.6.
const LOCAL: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::LOCALHOST),
    IpAddr::V6(Ipv6Addr::LOCALHOST),
];

const REFUSAL: &str = "this page requires a login; use kubectl port-forward, or name this peer in the Cluster's \
                       networkPolicy.monitorFrom\n";

/// The source address of a connection.
#[derive(Clone, Copy)]
pub(crate) struct Peer(IpAddr);

impl<L: Listener<Addr = SocketAddr>> Connected<IncomingStream<'_, LimitedListener<L>>> for Peer {
    fn connect_info(stream: IncomingStream<'_, LimitedListener<L>>) -> Self {
        Peer(stream.remote_addr().ip())
    }
}

/// Passes a request on, or refuses it. The state includes the base path of the pages.
pub(crate) async fn guard(
    State((sources, base)): State<(Arc<Sources>, String)>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
    next: Next,
) -> Response<Body> {
    let is_admitted = sources
        .facts()
        .metadata
        .get(METADATA_KEY)
        .is_none_or(|required| {
            let page = request.uri().path().strip_prefix(base.as_str());
            let login = request.headers().get(header::AUTHORIZATION);
            let login = login.and_then(|value| value.to_str().ok());
            admits(required, peer, page.unwrap_or_default(), login)
        });
    if is_admitted {
        return next.run(request).await;
    }
    let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
    (StatusCode::UNAUTHORIZED, challenge, REFUSAL).into_response()
}

/// Digests are compared, so the time taken reveals nothing about the token.
fn admits(required: &str, peer: Peer, page: &str, login: Option<&str>) -> bool {
    let token = login.and_then(|login| login.strip_prefix("Bearer "));
    OPEN.contains(&page)
        || LOCAL.contains(&peer.0.to_canonical())
        || token.is_some_and(|token| digest(token) == required)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_admitted(peer: &str, page: &str, login: Option<&str>) -> bool {
        let peer = Peer(peer.parse().expect("an address"));
        admits(&digest("secret"), peer, page, login)
    }

    #[test]
    fn only_listed_pages_are_open() {
        for page in ["/healthz", "/safez", "/metrics"] {
            assert!(is_admitted("10.0.0.1", page, None), "{page}");
        }
        for page in ["", "/", "/jsz", "/quorumz", "/newz", "/healthz/../jsz"] {
            assert!(!is_admitted("10.0.0.1", page, None), "{page}");
        }
    }

    #[test]
    fn only_the_token_is_a_login() {
        assert!(is_admitted("10.0.0.1", "/jsz", Some("Bearer secret")));
        let shown = format!("Bearer {}", digest("secret"));
        for login in ["", "secret", "Bearer ", "Bearer other", shown.as_str()] {
            assert!(!is_admitted("10.0.0.1", "/jsz", Some(login)), "{login}");
        }
    }

    #[test]
    fn a_forwarded_port_needs_no_login_but_a_sidecar_does() {
        for peer in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] {
            assert!(is_admitted(peer, "/diagz", None), "{peer}");
        }
        for peer in ["127.0.0.6", "::6"] {
            assert!(!is_admitted(peer, "/diagz", None), "{peer}");
        }
    }
}
