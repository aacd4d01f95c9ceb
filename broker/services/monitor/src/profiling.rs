//! The HTTP service of the profiling port, for `go tool pprof`.

use std::fmt::Debug;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, RawQuery};
use axum::http::{Response, StatusCode};
use axum::routing::get;
use axum::serve::Listener;

use crate::http::{TEXT, answer};
use crate::query::{BadRequest, Query};
use crate::{expvarz, profilez};

/// The default duration of a CPU profile, in seconds.
const DEFAULT_SECONDS: u64 = 30;
/// The maximum duration of a CPU profile, in seconds.
const MAX_SECONDS: u64 = 300;

/// The profiles there are, under the names that Go programs give them.
const PROFILES: &[(&str, &str)] = &[
    ("profile", "CPU time per thread over 30 seconds"),
    ("goroutine?debug=1", "state and wait channel of each thread"),
    ("threadcreate", "list of threads"),
    ("cmdline", "command line of the process"),
];

/// Serves profiles until `shutdown` resolves.
pub async fn serve_profiles<L: Listener<Addr: Debug>>(
    listener: L,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    let router = Router::new()
        .route("/debug/vars", get(async || axum::Json(expvarz::expvarz())))
        .route("/debug/pprof/", get(async || index()))
        .route("/debug/pprof/{name}", get(profile));
    axum::serve(crate::limits::LimitedListener::new(listener), router)
        .with_graceful_shutdown(shutdown)
        .await
}

fn index() -> Response<Body> {
    let mut page = String::from("<!DOCTYPE html>\n<html lang=\"en\">\n<body>\n");
    for (path, about) in PROFILES {
        page.push_str(&format!("<p><a href=\"{path}\">{path}</a>: {about}</p>\n"));
    }
    page.push_str("</body>\n</html>\n");
    answer(StatusCode::OK, "text/html; charset=utf-8", page)
}

async fn profile(Path(name): Path<String>, RawQuery(query): RawQuery) -> Response<Body> {
    let query = Query::parse(query.as_deref().unwrap_or_default());
    let taken = match (query.unsigned("seconds"), query.number("debug")) {
        (Ok(seconds), Ok(debug)) => take(&name, seconds, debug > 0).await,
        (Err(error), _) | (_, Err(error)) => Err(error),
    };
    match taken {
        Ok((content_type, body)) => answer(StatusCode::OK, content_type, body),
        Err(error) => answer(StatusCode::NOT_FOUND, TEXT, error.to_string().into_bytes()),
    }
}

async fn take(
    name: &str,
    seconds: u64,
    as_text: bool,
) -> Result<(&'static str, Vec<u8>), BadRequest> {
    if name == "cmdline" {
        return Ok((TEXT, expvarz::command_line().join("\0").into_bytes()));
    }
    let seconds = match seconds {
        0 => DEFAULT_SECONDS,
        more => more.min(MAX_SECONDS),
    };
    let name = if name == "profile" { "cpu" } else { name };
    let profile = profilez::take(name, as_text, Duration::from_secs(seconds)).await;
    let content_type = match as_text {
        true => TEXT,
        false => "application/octet-stream",
    };
    Ok((content_type, profile.map_err(BadRequest::new)?))
}
