//! The HTTP API that the pages call. It is private to them, and may change with any release.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::guard::{self, Token};
use crate::query::{Filter, Name};
use crate::session::Session;
use crate::{Logins, assets, jetstream, messages, servers};

type Shared = State<Arc<Logins>>;
type Answer = Result<Response, Failure>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Parameters {
    account: String,
    stream: String,
    filter: Option<String>,
    /// The `next` of the previous page.
    cursor: Option<String>,
}

impl Parameters {
    fn session(&self, logins: &Logins) -> Result<Arc<Session>, Failure> {
        let found = logins.accounts.lock().get(&self.account).cloned();
        let unknown = || Failure::Denied("The console has no login to this account.".to_owned());
        found.ok_or_else(unknown)
    }

    fn cursor<T: std::str::FromStr>(&self) -> Result<Option<T>, Failure> {
        let parsed = self.cursor.as_deref().map(str::parse).transpose();
        parsed.map_err(|_| Failure::Invalid("invalid sequence: use a whole number".to_owned()))
    }

    fn filter(&self) -> &str {
        self.filter.as_deref().unwrap_or(">")
    }
}

pub fn router(logins: Arc<Logins>, token: Token) -> Router {
    Router::new()
        .route("/api/accounts", get(accounts))
        .route("/api/servers", get(servers))
        .route("/api/streams", get(streams))
        .route("/api/stream", get(stream))
        .route("/api/consumers", get(consumers))
        .route("/api/messages", get(messages))
        .route("/api/keys", get(keys))
        .route_layer(from_fn_with_state(token, guard::token_holders))
        .with_state(logins)
        .merge(assets::router())
        .layer(from_fn(guard::local_reads))
}

async fn accounts(State(logins): Shared) -> Answer {
    let names: Vec<String> = logins.accounts.lock().keys().cloned().collect();
    answer(&json!(names))
}

async fn servers(State(logins): Shared) -> Answer {
    let session = logins.system.clone()?;
    answer(&*session.servers.get(servers::survey(&session)).await?)
}

async fn streams(State(logins): Shared, Query(given): Query<Parameters>) -> Answer {
    let session = given.session(&logins)?;
    answer(&*session.streams.get(jetstream::streams(&session)).await?)
}

async fn consumers(State(logins): Shared, Query(given): Query<Parameters>) -> Answer {
    let session = given.session(&logins)?;
    let listing = jetstream::consumers(&session);
    answer(&*session.consumers.get(listing).await?)
}

async fn stream(State(logins): Shared, Query(given): Query<Parameters>) -> Answer {
    let (session, name) = (given.session(&logins)?, Name::new(&given.stream)?);
    answer(&jetstream::detail(&session, &name).await?)
}

async fn messages(State(logins): Shared, Query(given): Query<Parameters>) -> Answer {
    let (session, name) = (given.session(&logins)?, Name::new(&given.stream)?);
    let (filter, up_to) = (Filter::new(given.filter())?, given.cursor()?);
    answer(&messages::page(&session, &name, &filter, up_to).await?)
}

async fn keys(State(logins): Shared, Query(given): Query<Parameters>) -> Answer {
    let (session, name) = (given.session(&logins)?, Name::new(&given.stream)?);
    // A mirror keeps the subjects of its origin's bucket.
    let filter = Filter::new(&format!("$KV.*.{}", given.filter()))?;
    let offset = given.cursor()?.unwrap_or_default();
    answer(&messages::keys(&session, &name, &filter, offset).await?)
}

fn answer(value: &Value) -> Answer {
    Ok(Json(value).into_response())
}
