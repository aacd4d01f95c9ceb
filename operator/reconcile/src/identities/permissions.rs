//! Compares the permissions and limits of user tokens. Pure.

use identity::jwt::{Permission, UserLimits};
use sha2::{Digest, Sha256};

/// A hash of permissions and limits. It is stored in ledgers.
pub(super) fn fingerprint(limits: &UserLimits) -> String {
    // Serializing plain data cannot fail.
    let text = serde_json::to_vec(limits).unwrap_or_default();
    data_encoding::BASE64URL_NOPAD.encode(&Sha256::digest(text)[..9])
}

/// Whether `new` certainly allows everything that `old` does. If that is uncertain, the change counts as narrowing.
pub(super) fn includes(new: &UserLimits, old: &UserLimits) -> bool {
    let number = |new: i64, old: i64| new < 0 || (0..=new).contains(&old);
    // A token without permissions has the account's defaults, which may be narrower or wider.
    uses_defaults(new) == uses_defaults(old)
        && subjects(&new.publish, &old.publish)
        && subjects(&new.subscribe, &old.subscribe)
        && new.responses == old.responses
        && (old.confined || !new.confined)
        // With a response permission, an empty allow list permits only responses.
        && (new.responses.is_none() || new.publish.allow.is_empty() == old.publish.allow.is_empty())
        && list(&new.src, &old.src)
        && list(&new.allowed_connection_types, &old.allowed_connection_types)
        && list(&new.times, &old.times)
        && (new.times.is_empty() || new.times_location == old.times_location)
        && number(new.subs, old.subs)
        && number(new.payload, old.payload)
&& new.rate_limits.stricter(old.rate_limits) == old.rate_limits
}

fn uses_defaults(limits: &UserLimits) -> bool {
    let none = Permission::default();
    limits.publish == none && limits.subscribe == none && limits.responses.is_none()
}

/// Whether the list `new` allows everything that `old` does. An empty list allows everything.
fn list<T: PartialEq>(new: &[T], old: &[T]) -> bool {
    new.is_empty() || !old.is_empty() && old.iter().all(|item| new.contains(item))
}

fn subjects(new: &Permission, old: &Permission) -> bool {
    let within = |narrow: &[String], wide: &[String]| {
        narrow.iter().all(|narrow| {
            let mut wide = wide.iter();
            wide.any(|wide| subject::is_subset(narrow.as_bytes(), wide.as_bytes()))
        })
    };
    // A rule with a queue group takes precedence over other rules, so adding one can narrow the permissions.
    let rules = [&new.allow, &new.deny, &old.allow, &old.deny];
    if rules.into_iter().flatten().any(|rule| rule.contains(' ')) {
        return new == old;
    }
    let allows = new.allow.is_empty() || !old.allow.is_empty() && within(&old.allow, &new.allow);
    allows && within(&new.deny, &old.deny)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A changed fingerprint would revoke all credentials during an upgrade.
    #[test]
    fn the_fingerprint_is_stable() {
        assert_eq!(fingerprint(&UserLimits::unlimited()), "hi_ta9yAdxaf");
    }
}
