//! Requests about policies, and the requests that a policy refuses.

use std::collections::BTreeMap;

use coordination::meta_group::MetaGroup;
use federation::errors::{unavailable, unreachable};
use federation::{Federation, wire};
use futures::future::join_all;
use jetstream::api::{ApiRequest, LIST_PAGE, SUCCESS, Verb};
use jetstream::dead_letter::refusal;
use jetstream::policy::{Policy, PolicyList, PolicySet, validate};
use jetstream::{ApiError, StreamConfig, keys};
use replicas::archive::check_after;
use replicas::meta::PolicyChange;
use serde::Deserialize;

use super::{Api, Handled, Job, Outcome};

/// A page of policies ends with the one at which their text exceeds this.
const PAGE_BYTES: usize = 512 << 10;

/// A [`Policy`] without unknown fields, because a misspelled one would silently have no effect.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct PutRequest {
    name: String,
    streams: String,
    consumers: String,
    settings: BTreeMap<String, String>,
    owner: String,
}

/// The body of a list request; may be empty.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ListRequest {
    #[serde(deserialize_with = "jetstream::json::page_offset")]
    offset: usize,
    /// Lists only the policy of this name.
    name: Option<String>,
}

/// Handles a request on the meta leader.
pub(super) async fn handle(api: &Api, job: &Job, request: &ApiRequest<'_>) -> Handled {
    match request.verb {
        Verb::PolicyPut => {
            let policy = read_policy(job, request.rest)?;
            change(api, job, PolicyChange::Put(Box::new(policy.clone()))).await?;
            Ok(Outcome::respond(request.verb, &policy))
        }
        Verb::PolicyDelete => {
            change(api, job, PolicyChange::Delete(request.rest.to_owned())).await?;
            Ok(Outcome::respond(request.verb, &SUCCESS))
        }
        _ => {
            let body: ListRequest = job.read_if_any()?;
            let page = list(&api.cluster.meta, &job.account, &body);
            Ok(Outcome::respond(request.verb, &page))
        }
    }
}

fn read_policy(job: &Job, name: &str) -> Result<Policy, ApiError> {
    let body: PutRequest = job.read(jetstream::json::parse)?;
    if !body.name.is_empty() && body.name != name {
        return Err(refusal("policy name in subject does not match request"));
    }
    let policy = Policy {
        name: name.to_owned(),
        streams: body.streams,
        consumers: body.consumers,
        settings: body.settings,
        owner: body.owner,
    };
    validate(&policy)?;
    let stream = StreamConfig {
        metadata: policy.settings.clone(),
        ..StreamConfig::default()
    };
    check_after(&stream, None)?;
    Ok(policy)
}

/// This cluster changes last, so a client that finds its change here knows that all clusters have it.
async fn change(api: &Api, job: &Job, change: PolicyChange) -> Result<(), ApiError> {
    let servers = &api.cluster.servers;
    if api.federation.is_active() {
        coordination::policies::check(servers, &job.account, &change)?;
        change_elsewhere(&api.federation, &job.account, &change).await?;
    }
    coordination::policies::change(servers, &job.account, change, Some(job.id())).await
}

async fn change_elsewhere(
    federation: &Federation,
    account: &str,
    change: &PolicyChange,
) -> Result<(), ApiError> {
    let members = federation.members();
    if let Some(member) = members.iter().find(|it| !federation.is_reachable(it)) {
        return Err(unavailable(unreachable(member)));
    }
    let mut calls = Vec::new();
    for member in &members {
        let call = wire::ChangePolicies {
            account: account.to_owned(),
            change: change.clone(),
        };
        calls.push(federation.call(member, call));
    }
    let replies = join_all(calls).await;
    for (member, reply) in members.iter().zip(replies) {
        let Some(result) = reply else {
            return Err(unavailable(format!(
                "cluster {member:?} did not confirm the policy change, or runs a release without policies"
            )));
        };
        result.map_err(|error| ApiError {
            description: format!("cluster {member:?}: {}", error.description).into(),
            ..error
        })?;
    }
    Ok(())
}

fn list(meta: &MetaGroup, account: &str, request: &ListRequest) -> PolicyList {
    let none = PolicySet::default();
    meta.read(|meta| {
        let set = meta.policies().of(account).unwrap_or(&none);
        match &request.name {
            Some(name) => page_of(set.get(name).into_iter(), request.offset),
            None => page_of(set.iter(), request.offset),
        }
    })
}

fn page_of<'a>(all: impl ExactSizeIterator<Item = &'a Policy>, offset: usize) -> PolicyList {
    let total = all.len();
    let mut page = PolicyList {
        policies: Vec::new(),
        total,
        offset: offset.min(total),
        limit: LIST_PAGE,
    };
    let mut bytes = 0;
    for policy in all.skip(offset).take(LIST_PAGE) {
        page.policies.push(policy.clone());
        bytes += jetstream::json::to_vec(policy).len();
        if bytes > PAGE_BYTES {
            page.limit = page.policies.len();
            break;
        }
    }
    page
}

/// Fails if the policy of a stream, or of its eligible consumer, has `key`: [`keys::DENY_DELETE`] or
/// [`keys::DENY_PURGE`]. The policy itself decides, so protection does not wait for the copy in the metadata.
pub(super) fn check_allowed(
    meta: &MetaGroup,
    account: &str,
    stream: &str,
    consumer: Option<&str>,
    key: &str,
) -> Result<(), ApiError> {
    meta.read(|meta| {
        let policy = meta.policies().find(account, stream, consumer);
        let Some(policy) = policy.filter(|it| it.settings.contains_key(key)) else {
            return Ok(());
        };
        let target = match consumer {
            Some(consumer) => format!("consumer {consumer}"),
            None => format!("stream {stream}"),
        };
        Err(refusal(format!(
            "policy {} protects {target} with {key}; change or delete the policy first",
            policy.name
        )))
    })
}

/// A replacement deletes the live stream and its messages, so either protection refuses it.
pub(super) fn check_replaceable(
    meta: &MetaGroup,
    account: &str,
    stream: &str,
) -> Result<(), ApiError> {
    check_allowed(meta, account, stream, None, keys::DENY_DELETE)?;
    check_allowed(meta, account, stream, None, keys::DENY_PURGE)
}
