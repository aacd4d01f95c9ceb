//! The inbox prefix that a User's permissions reserve for it. Pure.

use api::UserSpec;
use identity::inboxes::USERS_PREFIX;

/// `_INBOX_user.NAME`, if the User is allowed to subscribe to `_INBOX_user.NAME.>`.
pub fn private_inbox_prefix(spec: &UserSpec) -> Option<&str> {
    let rules = spec.permissions.as_ref()?.subscribe.as_ref()?;
    let allowed = rules.allow.iter().flatten();
    let mut prefixes = allowed.filter_map(|entry| entry.strip_suffix(".>"));
    prefixes.find(|prefix| {
        prefix.split_once('.').is_some_and(|(first, name)| {
            first == USERS_PREFIX && !name.contains(['.', '*', '>', ' '])
        })
    })
}
