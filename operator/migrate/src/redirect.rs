//! The subject mappings that lead the source's clients to a moved stream, and the check that a server applies them.
//!
//! No request can stop a stream's reads without deleting its messages, so this takes the server's configuration. A mapped
//! request never reaches the source's stream: it crosses the link, or has no responder. Requests that create, update,
//! describe or delete the stream are not mapped, so that neither an administrator nor a migration hits the wrong side.

use std::time::Duration;

use anyhow::Result;
use async_nats::{HeaderMap, Request};
use client::{Endpoint, StreamInfo};
use futures::{FutureExt as _, StreamExt as _};
use tokio::task::coop::unconstrained;

/// For each kind of subject: its prefix, and the one under which it crosses a link.
const API: (&str, &str) = ("$JS.API", "$JS.moved.API");
const BUCKETS: (&str, &str) = ("$KV", "$JS.moved.KV");
/// The name of a consumer, key and stream that do not exist.
const ABSENT: &str = "_weir_migrate_probe";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// How far a server applies the mappings of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redirect {
    Incomplete,
    /// All apply, but the other side does not respond.
    Stopped,
    Forwarded,
}

struct Route {
    prefixes: (&'static str, &'static str),
    filter: String,
    /// A subject in the filter on which an empty request changes nothing.
    probe: Option<String>,
}

/// The first route is that of the consumers' listing.
fn routes(name: &str) -> Vec<Route> {
    let api = |filter: String, verb: &str| Route {
        prefixes: API,
        probe: Some(filter.replace('*', verb).replace('>', ABSENT)),
        filter,
    };
    let mut routes = vec![
        api(format!("CONSUMER.*.{name}"), "NAMES"),
        api(format!("CONSUMER.*.{name}.>"), "INFO"),
        api(format!("CONSUMER.DURABLE.CREATE.{name}.>"), ""),
        api(format!("CONSUMER.MSG.NEXT.{name}.>"), ""),
        api(format!("DIRECT.GET.{name}"), ""),
        api(format!("DIRECT.GET.{name}.>"), ""),
        api(format!("STREAM.MSG.*.{name}"), "GET"),
        Route {
            prefixes: API,
            filter: format!("STREAM.PURGE.{name}"),
            // A malformed request can purge the stream.
            probe: None,
        },
    ];
    routes.extend(name.strip_prefix("KV_").map(|bucket| Route {
        prefixes: BUCKETS,
        filter: format!("{bucket}.>"),
        probe: Some(format!("{bucket}.{ABSENT}")),
    }));
    routes
}

/// The source's mappings for one stream, as subject and destination.
pub fn source_mappings(name: &str) -> Vec<(String, String)> {
    let mappings = routes(name).into_iter().map(|route| {
        let (own, crossing) = route.prefixes;
        let destination = route.filter.replace('*', "{{wildcard(1)}}");
        let subject = format!("{own}.{}", route.filter);
        (subject, format!("{crossing}.{destination}"))
    });
    mappings.collect()
}

/// The target's mappings for all streams, as subject and destination.
pub fn target_mappings() -> Vec<(String, String)> {
    let mappings =
        [API, BUCKETS].map(|(own, crossing)| (format!("{crossing}.>"), format!("{own}.>")));
    mappings.to_vec()
}

/// `None` if requests for the stream's consumers reach the server's own JetStream.
pub async fn check(endpoint: &Endpoint, name: &str) -> Result<Option<Redirect>> {
    let routes = routes(name);
    if !are_mapped(endpoint, name, &routes[..1]).await? {
        return Ok(None);
    }
    if !are_mapped(endpoint, name, &routes[1..]).await? {
        return Ok(Some(Redirect::Incomplete));
    }
    let subject = format!("{}.STREAM.INFO.{name}", API.1);
    let request = Request::new().timeout(Some(RESPONSE_TIMEOUT));
    match endpoint.send::<StreamInfo>(&subject, request).await {
        Ok(_) => Ok(Some(Redirect::Forwarded)),
        Err(_) => Ok(Some(Redirect::Stopped)),
    }
}

/// Whether the probe of each route arrives at its destination, to which the same connection subscribes.
async fn are_mapped(endpoint: &Endpoint, name: &str, routes: &[Route]) -> Result<bool> {
    let client = &endpoint.client;
    let inbox = client.new_inbox();
    let mut destinations = Vec::new();
    for route in routes {
        let Some(probe) = &route.probe else {
            continue;
        };
        let (own, crossing) = route.prefixes;
        destinations.push(client.subscribe(format!("{crossing}.{probe}")).await?);
        // With this header, no bucket stores the probe.
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Expected-Stream", ABSENT);
        let subject = format!("{own}.{probe}");
        client
            .publish_with_reply_and_headers(subject, inbox.clone(), headers, "".into())
            .await?;
    }
    // A server handles a connection in order, so the probes have arrived when it responds.
    endpoint.find_stream(name).await?;
    Ok(destinations.iter_mut().all(|destination| {
        // Clients' requests arrive there too, and must not use up the task's budget before the probe is read.
        let mut arrived =
            std::iter::from_fn(|| unconstrained(destination.next()).now_or_never()?);
        arrived.any(|message| message.reply.as_deref() == Some(inbox.as_str()))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_mapped(subject: &str) -> bool {
        let mappings = source_mappings("KV_a");
        let mut filters = mappings.iter().map(|(filter, _)| filter.as_bytes());
        filters.any(|filter| subject::matches(filter, subject.as_bytes()))
    }

    #[test]
    fn reads_and_writes_of_the_stream_alone_are_mapped() {
        for subject in [
            "$KV.a.key",
            "$JS.API.DIRECT.GET.KV_a",
            "$JS.API.DIRECT.GET.KV_a.$KV.a.key",
            "$JS.API.STREAM.MSG.GET.KV_a",
            "$JS.API.STREAM.MSG.DELETE.KV_a",
            "$JS.API.STREAM.PURGE.KV_a",
            "$JS.API.CONSUMER.CREATE.KV_a",
            "$JS.API.CONSUMER.CREATE.KV_a.c.$KV.a.key",
            "$JS.API.CONSUMER.DURABLE.CREATE.KV_a.c",
            "$JS.API.CONSUMER.MSG.NEXT.KV_a.c",
        ] {
            assert!(is_mapped(subject), "{subject}");
        }
        for subject in [
            "$KV.ab.key",
            "$JS.API.STREAM.INFO.KV_a",
            "$JS.API.STREAM.UPDATE.KV_a",
            "$JS.API.STREAM.DELETE.KV_a",
            "$JS.API.CONSUMER.CREATE.OTHER.KV_a.filter",
        ] {
            assert!(!is_mapped(subject), "{subject}");
        }
    }
}
