//! Deletes the streams of a deleted account. This needs an approval if a stream's own resource had `deletionPolicy: Retain`.

use api::{APPROVE_ANNOTATION, Reason};
use serde_json::{Value, json};

use super::deletion_login::{DeletionLogin, deletion_login, has_jetstream};
use super::{Error, Registry};
use crate::broker::{Caller, RequestError, call};
use crate::config::Config;
use crate::dereference::AccountPlace;
use crate::status::Verdict;
use crate::validate::Approval;

/// A page holds 256 streams.
const MAX_PAGES: usize = 256;

/// Deletes the streams of an account that is being deleted, because they would be unreachable afterwards.
/// Returns a verdict if that needs an approval.
pub(super) async fn delete_streams(
    registry: Registry<'_>,
    place: &AccountPlace,
    approval: &Approval,
) -> Result<Option<Verdict>, Error> {
    let Some(DeletionLogin { account, caller }) = deletion_login(registry, place).await? else {
        return Ok(None);
    };
    if !has_jetstream(registry, &account).await? {
        return Ok(None);
    }
    let change = Approval::of_loss(&format!("delete {account}"));
    if !approval.covers(&change)
        && let Some(stream) = first_retained(registry, &caller).await?
    {
        let message = format!(
            "deleting this Account deletes the messages of stream {stream}, which deletionPolicy Retain keeps; to \
             approve that, set the annotation {APPROVE_ANNOTATION}: {change}"
        );
        return Ok(Some(Verdict::stalled(Reason::ApprovalNeeded, &message)));
    }
    let purge = format!("$JS.API.ACCOUNT.PURGE.{account}");
    call(
        registry.broker,
        &registry.roots.system_caller(),
        &purge,
        &Value::Null,
    )
    .await?;
    Ok(None)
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
    // A stream whose replicas are down may be a retained one.
    Ok(pager.missing.pop())
}

/// Whether a stream has messages that its resource retains. A managed stream that outlived its resource had `Retain`, because
/// `Delete` would have removed it.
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
    resource.is_none_or(|resource| !resource.policies().deletes())
}
