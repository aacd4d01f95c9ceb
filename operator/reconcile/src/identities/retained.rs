//! Deleting an account takes its streams along. Those that their own resource said to retain need an approval.

use api::{APPROVE_ANNOTATION, DeletionPolicy, Reason};
use data_encoding::HEXLOWER;
use identity::jwt::OperatorLimits;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{Registry, accounts};
use crate::bootstrap::RootsError;
use crate::broker::{Caller, RequestError, call};
use crate::config::Config;
use crate::dereference::AccountPlace;
use crate::status::Verdict;
use crate::validate::Approval;

/// A page holds 256 streams.
const MAX_PAGES: usize = 256;

/// Why the account must not be deleted yet.
pub(super) async fn hold_deletion(
    registry: Registry<'_>,
    account: &AccountPlace,
    approval: &Approval,
) -> Option<Verdict> {
    let key = match accounts::key(registry, account).await {
        Ok(key) => key?,
        // Its streams cannot be listed without the key.
        Err(RootsError::Lost { .. } | RootsError::Damaged { .. }) => return None,
        Err(error) => return Some(Verdict::of_keys(&error)),
    };
    let public_key = key.public_key();
    let hash = Sha256::digest(format!("delete {public_key}"));
    let change = format!("loss-{}", HEXLOWER.encode(&hash[..4]));
    if approval.covers(&change) {
        return None;
    }
    // An account that the brokers do not know, or that has no JetStream, would never answer.
    match registry.lookup(&public_key).await {
        Ok(Some(claims)) if has_jetstream(&claims.body.limits) => {}
        Ok(_) => return None,
        Err(error) => return Some(Verdict::of_request(&error)),
    }
    match first_retained(registry, &Caller::Account(Box::new(key))).await {
        Ok(stream) => {
            let message = format!(
                "deleting this Account deletes the messages of stream {}, which deletionPolicy Retain keeps; to \
                 approve that, set the annotation {APPROVE_ANNOTATION}: {change}",
                stream?
            );
            Some(Verdict::stalled(Reason::ApprovalNeeded, &message))
        }
        Err(error @ RequestError::Refused { .. }) if !error.is_transient() => None,
        Err(error) => Some(Verdict::of_request(&error)),
    }
}

fn has_jetstream(limits: &OperatorLimits) -> bool {
    limits.jetstream.is_enabled() || !limits.tiered_limits.is_empty()
}

async fn first_retained(
    registry: Registry<'_>,
    caller: &Caller,
) -> Result<Option<String>, RequestError> {
    let mut pager = client::Pager::new(MAX_PAGES);
    while let Some(offset) = pager.offset() {
        let from = json!({ "offset": offset });
        let page = call(registry.broker, caller, "$JS.API.STREAM.LIST", &from).await?;
        let streams = pager.read(page, "streams");
        if let Some(info) = streams.iter().find(|info| is_retained(registry, info)) {
            return Ok(info["config"]["name"].as_str().map(str::to_owned));
        }
    }
    Ok(None)
}

/// A managed stream that outlives its resource had `Retain`: with `Delete` it would be gone too.
fn is_retained(registry: Registry<'_>, info: &Value) -> bool {
    let mark = info["config"]
        .as_object()
        .and_then(|config| Config::from_map(config).mark());
    let Some(mark) = mark.filter(|_| info["state"]["messages"].as_u64() > Some(0)) else {
        return false;
    };
    let resource = registry
        .owner
        .resource_of(&mark)
        .and_then(|id| registry.resources.find(&id));
    resource.is_none_or(|resource| resource.policies().deletion == DeletionPolicy::Retain)
}
