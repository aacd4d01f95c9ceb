//! The HTTP service.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{RawQuery, State};
use axum::http::{HeaderValue, Response, StatusCode, Uri, header};
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse;
use axum::routing::any;
use axum::serve::Listener;
use serde::Serialize;

use crate::access::{self, Peer};
use crate::limits::LimitedListener;
use crate::options::{
    AccountStatzOptions, AccountzOptions, ConnzOptions, GatewayzOptions, HealthzOptions,
    IpqueueszOptions, JszOptions, LeafzOptions, RaftzOptions, RoutezOptions, SubszOptions,
};
use crate::query::{BadRequest, Query};
use crate::safez::{self, SafezOptions};
use crate::{
    Encoded, Sources, accountz, connz, diagz, expvarz, gatewayz, healthz, index, ipqueuesz, jsz,
    leafz, metrics, raftz, routez, subsz, threads, varz,
};

/// Serves the endpoints under `base_path` until `shutdown` resolves.
pub async fn serve<L: Listener<Addr = SocketAddr>>(
    listener: L,
    sources: Arc<Sources>,
    base_path: &str,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    let service = router(&sources, base_path).into_make_service_with_connect_info::<Peer>();
    axum::serve(LimitedListener::new(listener), service)
        .with_graceful_shutdown(shutdown)
        .await
}

type Page = fn(&Arc<Sources>, &Query) -> Result<Response<Body>, BadRequest>;

/// The content type of what is not JSON.
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";

/// The endpoint that queries other servers before it responds.
const SAFEZ: &str = "/safez";

/// With a query, these can list every consumer or subscription. That takes much memory, so they are built one at a time.
const LISTINGS: [&str; 5] = ["/jsz", "/connz", "/routez", "/leafz", "/gatewayz"];
static LISTING_TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// The endpoints, in the order of the index.
const PAGES: &[(&str, Page)] = &[
    ("/varz", |sources, _| {
        Ok(json(sources, &varz::varz(sources)))
    }),
    ("/jsz", |sources, query| {
        Ok(json(
            sources,
            &jsz::jsz(sources, &JszOptions::from_query(query)?)?,
        ))
    }),
    ("/connz", |sources, query| {
        let options = ConnzOptions::from_query(query)?;
        Ok(json(sources, &connz::connz(sources, &options)?))
    }),
    ("/accountz", |sources, query| {
        let options = AccountzOptions {
            account: query.text("acc"),
        };
        Ok(json(sources, &accountz::accountz(sources, &options)?))
    }),
    ("/accstatz", |sources, query| {
        let include_unused = query.flag("unused")?;
        let options = AccountStatzOptions {
            include_unused,
            ..Default::default()
        };
        Ok(json(sources, &accountz::account_statz(sources, &options)))
    }),
    ("/subsz", subscriptions),
    ("/subscriptionsz", subscriptions),
    ("/routez", |sources, query| {
        let options = RoutezOptions::from_query(query)?;
        Ok(json(sources, &routez::routez(sources, &options)))
    }),
    ("/leafz", |sources, query| {
        let options = LeafzOptions::from_query(query)?;
        Ok(json(sources, &leafz::leafz(sources, &options)))
    }),
    ("/gatewayz", |sources, query| {
        let options = GatewayzOptions::from_query(query)?;
        Ok(json(sources, &gatewayz::gatewayz(sources, &options)))
    }),
    ("/raftz", groups),
    ("/healthz", health),
    ("/quorumz", quorum),
    ("/diagz", |sources, query| {
        let metrics = query.flag("metrics")?;
        let options = diagz::DiagzOptions { metrics };
        Ok(json(sources, &diagz::diagz(sources, &options)))
    }),
    ("/ipqueuesz", |sources, query| {
        let options = IpqueueszOptions {
            all: query.flag("all")?,
            filter: query.text("queues"),
        };
        Ok(json(sources, &ipqueuesz::ipqueuesz(sources, &options)))
    }),
    ("/stacksz", |_, _| {
        let threads = threads::text(&threads::all());
        Ok(answer(StatusCode::OK, TEXT, threads))
    }),
    ("/debug/vars", |sources, _| {
        Ok(json(sources, &expvarz::expvarz()))
    }),
    ("/metrics", |sources, _| Ok(prometheus(sources))),
];

/// The router with all endpoints, also used for TLS listeners. Pages are read-only, so they respond to every HTTP
/// method.
fn router(sources: &Arc<Sources>, base_path: &str) -> Router {
    let base = base_path.trim_matches('/');
    let base = if base.is_empty() {
        String::new()
    } else {
        format!("/{base}")
    };
    let mut router = Router::new();
    for &(path, page) in PAGES {
        let answer = move |State(sources): State<Arc<Sources>>, RawQuery(query): RawQuery| async move {
            sources.count_request(path);
            let _turn = match query.is_some() && LISTINGS.contains(&path) {
                true => Some(LISTING_TURN.lock().await),
                false => None,
            };
            let query = Query::parse(query.as_deref().unwrap_or_default());
            page(&sources, &query).unwrap_or_else(|error| refusal(&error))
        };
        router = router.route(&format!("{base}{path}"), any(answer));
    }
    let safety = |State(sources): State<Arc<Sources>>, RawQuery(query): RawQuery| async move {
        sources.count_request(SAFEZ);
        let query = Query::parse(query.as_deref().unwrap_or_default());
        safety(&sources, &query).await
    };
    router = router.route(&format!("{base}{SAFEZ}"), any(safety));
    let index = |State(sources): State<Arc<Sources>>| async move {
        sources.count_request("/");
        let page = index::page(&sources.hub.shared.options().server.version);
        answer(StatusCode::OK, "text/html; charset=utf-8", page)
    };
    if !base.is_empty() {
        router = router.route(&base, any(index));
    }
    router
        .route(&format!("{base}/"), any(index))
        .fallback(async |uri: Uri| elsewhere(&uri))
        .layer(from_fn_with_state((sources.clone(), base), access::guard))
        .with_state(sources.clone())
}

/// The response for an unknown path. A path with doubled slashes, as from joining a base URL and a path, is redirected.
fn elsewhere(uri: &Uri) -> Response<Body> {
    let mut path = String::new();
    for part in uri.path().split('/').filter(|part| !part.is_empty()) {
        path.extend(["/", part]);
    }
    if uri.path().ends_with('/') {
        path.push('/');
    }
    if path == uri.path() {
        return answer(StatusCode::NOT_FOUND, TEXT, "404 page not found\n");
    }
    if let Some(query) = uri.query() {
        path.extend(["?", query]);
    }
    let mut response = answer(StatusCode::TEMPORARY_REDIRECT, TEXT, Vec::new());
    if let Ok(path) = HeaderValue::try_from(path) {
        response.headers_mut().insert(header::LOCATION, path);
    }
    response
}

fn subscriptions(sources: &Arc<Sources>, query: &Query) -> Result<Response<Body>, BadRequest> {
    let options = SubszOptions::from_query(query)?;
    Ok(json(sources, &subsz::subsz(sources, &options)?))
}

fn groups(sources: &Arc<Sources>, query: &Query) -> Result<Response<Body>, BadRequest> {
    let options = RaftzOptions {
        account: query.text("acc"),
        group: query.text("group"),
    };
    Ok(match raftz::raftz(sources, &options) {
        Some(groups) => json(sources, &groups),
        None => answer(StatusCode::NOT_FOUND, TEXT, "No Raft nodes registered"),
    })
}

/// `?streams=N` lists up to N streams that this server has, and N that it lacks.
fn quorum(sources: &Arc<Sources>, query: &Query) -> Result<Response<Body>, BadRequest> {
    let listed = usize::try_from(query.number("streams")?).unwrap_or(0);
    let report = sources.engine().map(|engine| engine.quorum_report(listed));
    let mut report = report.unwrap_or_default();
    report.zones.get_or_insert_default();
    report.store = sources.verdict().map(|it| it.report());
    Ok(json(sources, &report))
}

fn health(sources: &Arc<Sources>, query: &Query) -> Result<Response<Body>, BadRequest> {
    let mut health = healthz::healthz(sources, &HealthzOptions::from_query(query)?);
    let status = health
        .status_code
        .take()
        .and_then(|code| StatusCode::from_u16(code).ok());
    if !health.error.is_empty() {
        tracing::warn!(error = health.error, "health check failed");
    }
    let body = serde_json::to_vec(&health).unwrap_or_default();
    Ok(for_everyone(answer(
        status.unwrap_or_default(),
        "application/json",
        body,
    )))
}

async fn safety(sources: &Sources, query: &Query) -> Response<Body> {
    let server = query.text("server");
    let options = SafezOptions { server };
    let Some(safety) = safez::safez(sources, &options).await else {
        let text = format!("server {:?} not found in the cluster\n", options.server);
        return answer(StatusCode::NOT_FOUND, TEXT, text);
    };
    let mut response = json(sources, &safety);
    if !safety.safe {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    response
}

fn prometheus(sources: &Arc<Sources>) -> Response<Body> {
    match metrics::page(sources) {
        Ok(page) => answer(StatusCode::OK, metrics::CONTENT_TYPE, page),
        Err(error) => {
            tracing::error!(%error, "cannot encode metrics");
            answer(StatusCode::INTERNAL_SERVER_ERROR, TEXT, error.to_string())
        }
    }
}

fn json(sources: &Sources, page: &impl Serialize) -> Response<Body> {
    for_everyone(match Encoded::new(sources, page, true) {
        Ok(body) => answer(StatusCode::OK, "application/json", Bytes::from_owner(body)),
        Err(error) => answer(StatusCode::INTERNAL_SERVER_ERROR, TEXT, error.to_string()),
    })
}

fn refusal(error: &BadRequest) -> Response<Body> {
    answer(StatusCode::BAD_REQUEST, TEXT, error.to_string())
}

pub(crate) fn answer(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Body>,
) -> Response<Body> {
    (status, [(header::CONTENT_TYPE, content_type)], body.into()).into_response()
}

/// Adds the CORS header that lets any origin read the response.
fn for_everyone(mut response: Response<Body>) -> Response<Body> {
    let any = HeaderValue::from_static("*");
    response
        .headers_mut()
        .insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, any);
    response
}
