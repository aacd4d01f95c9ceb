//! The inbox prefix that a User's grants or permissions reserve for it. Pure.

use api::{DEFAULT_NAMESPACE, User};
use identity::inboxes::USERS_PREFIX;

/// The prefix that comes with `grants`. Without them `_INBOX_user.NAME`, if the User is allowed to subscribe to
/// `_INBOX_user.NAME.>`.
pub fn private_inbox_prefix(user: &User) -> Option<String> {
    if user.spec.grants.is_some() {
        return Some(granted_prefix(user));
    }
    let rules = user.spec.permissions.as_ref()?.subscribe.as_ref()?;
    let allowed = rules.allow.iter().flatten();
    let mut prefixes = allowed.filter_map(|entry| entry.strip_suffix(".>"));
    let found = prefixes.find(|prefix| {
        prefix.split_once('.').is_some_and(|(first, name)| {
            first == USERS_PREFIX && !name.contains(['.', '*', '>', ' '])
        })
    });
    found.map(str::to_owned)
}

/// `_INBOX_user.NAMESPACE_NAME`, with the name's dots as underscores. Kubernetes names have no underscores, so it is unique.
/// The Account's own namespace is left out, so that the prefix survives a restore into another one.
pub(crate) fn granted_prefix(user: &User) -> String {
    let namespace = user.metadata.namespace.as_deref();
    let namespace = namespace.filter(|it| !it.is_empty());
    let namespace = namespace.unwrap_or(DEFAULT_NAMESPACE);
    let of_account = user.spec.account_ref.namespace.as_deref();
    let namespace = match of_account.is_none_or(|it| it == namespace) {
        true => "",
        false => namespace,
    };
    let name = user.metadata.name.as_deref().unwrap_or_default();
    format!("{USERS_PREFIX}.{namespace}_{}", name.replace('.', "_"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_granted_prefix_is_one_token_that_no_other_user_of_the_account_has() {
        for (namespace, name, expected) in [
            ("shop", "web", "_INBOX_user._web"),
            ("shop", "a.web", "_INBOX_user._a_web"),
            ("a", "web", "_INBOX_user.a_web"),
            ("a", "b.web", "_INBOX_user.a_b_web"),
        ] {
            let user = json!({
                "apiVersion": "weir.dev/v1", "kind": "User",
                "metadata": {"name": name, "namespace": namespace},
                "spec": {"accountRef": {"name": "shop", "namespace": "shop"}, "grants": {}},
            });
            let user: User = serde_json::from_value(user).expect("a User");
            assert_eq!(private_inbox_prefix(&user).as_deref(), Some(expected));
        }
    }
}
