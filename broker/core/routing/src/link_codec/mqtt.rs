//! Devices behind a leafnode link publish and receive inside the frames of a session store, where the link's filter does not
//! see the subjects. So each end of each such link writes its filter into the frames that cross, and the store applies them.

use identity::{SubjectRules, inboxes};
use wire::{
    mqtt::{self, LinkRule},
    route,
};

use crate::model::{
    link::{Dialect, Link},
    trace::with_block,
};

/// Whether a message on this link is a request to a session store.
#[inline]
pub(crate) fn is_request(link: &Link, subject: &[u8]) -> bool {
    matches!(link.dialect, Dialect::Leaf { .. }) && subject.starts_with(mqtt::STORE.as_bytes())
}

/// The header length and body of a request from the peer's side.
#[cold]
pub(crate) fn restrict_inbound(
    link: &Link,
    request: &route::Message<'_>,
) -> Option<(usize, Vec<u8>)> {
    let mut rules = link.filter.permissions.rules().cloned().unwrap_or_default();
    let blocked = link.filter.blocked.iter().flat_map(|subject| {
        [
            (LinkRule::DenyPublish, *subject),
            (LinkRule::DenyReceive, *subject),
        ]
    });
    // The store applies these rules to a message's subject, so it cannot check that a filter names the inbox.
    if rules.has_private_inboxes {
        rules
            .subscribe
            .deny
            .extend(inboxes::all().map(str::to_owned));
    }
    let all = of_devices(&rules.publish, &rules.subscribe).chain(blocked);
    Some(with_block(
        mqtt::restricted(request.headers(), all),
        request.payload(),
    ))
}

/// Like [`restrict_inbound`], for a request from this side; `None` if the link has no permissions. Devices here may
/// publish what the peer may receive.
#[cold]
pub(crate) fn restrict_outbound(
    link: &Link,
    headers: &[u8],
    payload: &[u8],
) -> Option<(usize, Vec<u8>)> {
    let rules = link.filter.permissions.rules()?;
    let all = of_devices(&rules.subscribe, &rules.publish);
    Some(with_block(mqtt::restricted(headers, all), payload))
}

fn of_devices<'a>(
    publish: &'a SubjectRules,
    receive: &'a SubjectRules,
) -> impl Iterator<Item = (LinkRule, &'a str)> {
    let publish = entries(publish, LinkRule::AllowPublish, LinkRule::DenyPublish);
    publish.chain(entries(
        receive,
        LinkRule::AllowReceive,
        LinkRule::DenyReceive,
    ))
}

/// An entry that names a queue group allows its subject, and denies nothing.
fn entries(
    rules: &SubjectRules,
    allow: LinkRule,
    deny: LinkRule,
) -> impl Iterator<Item = (LinkRule, &str)> {
    let allowed = rules
        .allow
        .iter()
        .flatten()
        .filter_map(|entry| entry.split_ascii_whitespace().next());
    let denied = rules
        .deny
        .iter()
        .map(|entry| entry.trim())
        .filter(|entry| !entry.contains(char::is_whitespace));
    let nothing = rules
        .allow
        .as_ref()
        .is_some_and(Vec::is_empty)
        .then_some(">");
    let denied = denied.chain(nothing).map(move |subject| (deny, subject));
    allowed.map(move |subject| (allow, subject)).chain(denied)
}
