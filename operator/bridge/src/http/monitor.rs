//! `/status`, `/metrics`, `/healthz` and `/readyz`.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::routing::get;
use axum::{Json, Router};
use bridge_spec::{BridgeId, Phase};

use super::server::{self, Transport};
use crate::status::Status;

type Shared = State<Arc<Status>>;

pub async fn start(address: SocketAddr, id: BridgeId, status: Arc<Status>) -> anyhow::Result<()> {
    let metrics = async move |status: Shared| match status.metrics(&id) {
        Ok(text) => Ok(([(header::CONTENT_TYPE, prometheus::TEXT_FORMAT)], text)),
        Err(error) => Err((StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
    };
    let ready = async |status: Shared| match status.report().phase {
        Phase::Running => (StatusCode::OK, "Running".to_owned()),
        phase => (StatusCode::SERVICE_UNAVAILABLE, format!("{phase:?}")),
    };
    let router = Router::new()
        .route("/status", get(async |status: Shared| Json(status.report())))
        .route("/metrics", get(metrics))
        .route("/healthz", get("ok"))
        .route("/readyz", get(ready))
        .with_state(status);
    server::start(address, router, || Transport::Plain).await
}
