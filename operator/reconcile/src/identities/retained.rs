//! Deletes the streams of a deleted account, unless other resources still use or retain them.

use api::{Resource, ResourceId};
use jetstream_api::keys::OWNER;
use serde_json::{Value, json};

use super::deletion_login::{deletion_login, has_jetstream};
use super::{Error, Registry};
use crate::broker::{Caller, RequestError, call};
use crate::dereference::AccountPlace;
use crate::objection::{Objection, check_deletion, referrer_name};
use crate::permit::Permit;
use crate::set::{Lookup, Selection, account_id};
use crate::status::Verdict;

/// A page holds 256 streams.
const MAX_PAGES: usize = 256;

/// Deletes the streams of an account that is being deleted, because they would be unreachable afterwards.
/// Returns a verdict if the deletion has to wait. `holder` is an Account with the same key that the cluster does not admit.
pub(super) async fn delete_streams(
    registry: Registry<'_>,
    place: &AccountPlace,
    resource: &Resource,
    holder: Option<ResourceId>,
) -> Result<Option<Verdict>, Error> {
    let login = match deletion_login(registry, place).await? {
        Some(login) if has_jetstream(registry, &login.account).await? => Some(login),
        _ => None,
    };
    let (messages, retained) = match &login {
        Some(login) => contents(registry, &login.caller).await?,
        None if had_jetstream(resource) && is_served(registry, place).await? => (
            0,
            Some("JetStream was disabled for the account, which may still have streams".to_owned()),
        ),
        None => (0, None),
    };
    let referrer = holder
        .map(|it| it.to_string())
        .or_else(|| live_member(registry.resources, &place.id));
    let objection = retained
        .map(Objection::data)
        .or(referrer.as_deref().map(Objection::referrer))
        .or_else(|| Objection::unreadable(registry.resources, &place.id, Some(resource)));
    match (check_deletion(resource, messages, objection), login) {
        (Err(verdict), _) => return Ok(Some(verdict)),
        (Ok(permit), Some(login)) => purge(registry, &login.account, permit).await?,
        (Ok(_), None) => {}
    }
    Ok(None)
}

async fn purge(registry: Registry<'_>, account: &str, _: Permit) -> Result<(), RequestError> {
    let (system, subject) = (
        registry.roots.system_caller(),
        format!("$JS.API.ACCOUNT.PURGE.{account}"),
    );
    call(registry.broker, &system, &subject, &Value::Null)
        .await
        .map(drop)
}

fn live_member(lookup: &dyn Lookup, account: &ResourceId) -> Option<String> {
    let members = lookup.select(Selection::MembersOf(account));
    let refers = |it: &&Resource| {
        it.target()
            .0
            .is_some_and(|reference| account_id(&it.id().namespace, reference) == *account)
    };
    members
        .iter()
        .filter(|it| !it.is_deleted())
        .filter(refers)
        .map(referrer_name)
        .min()
}

fn had_jetstream(resource: &Resource) -> bool {
    let Resource::Account(account) = resource else {
        return false;
    };
    account
        .status
        .iter()
        .flat_map(|it| &it.usage)
        .any(|usage| usage.streams.is_some())
}

async fn is_served(registry: Registry<'_>, place: &AccountPlace) -> Result<bool, RequestError> {
    match &place.public_key {
        Some(key) => Ok(registry.lookup(key).await?.is_some()),
        None => Ok(false),
    }
}

/// The number of messages in the account, and a description of the first stream that the Account's policy does not cover.
/// A stream that has or had a resource is that resource's to delete.
async fn contents(
    registry: Registry<'_>,
    caller: &Caller,
) -> Result<(u64, Option<String>), RequestError> {
    let (mut pager, mut total) = (client::Pager::new(MAX_PAGES), 0);
    while let Some(offset) = pager.offset() {
        let from = json!({ "offset": offset });
        let page = call(registry.broker, caller, "$JS.API.STREAM.LIST", &from).await?;
        for info in pager.read(page, "streams") {
            let info: client::StreamInfo = client::decode("STREAM.LIST", info)?;
            let messages = info.state.messages;
            total += messages;
            if messages > 0 && info.config.metadata.contains_key(OWNER) {
                let stream = info.name();
                return Ok((
                    total,
                    Some(format!(
                        "that would delete the messages of stream {stream}, which its own resource uses or retains"
                    )),
                ));
            }
        }
    }
    let is_partial = !pager.is_complete || !pager.missing.is_empty();
    Ok((
        total,
        is_partial.then(|| "some of the account's streams cannot be listed".to_owned()),
    ))
}
