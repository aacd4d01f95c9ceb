//! Which subjects may cross a leafnode or gateway link.

use identity::Permissions;

use crate::{reply_routes, reserved};

/// The default lets everything cross.
#[derive(Clone, Default)]
pub struct Filter {
    /// The peer's permissions, as if it were a client: it sends what it may publish, and receives what it may subscribe
    /// to.
    pub permissions: Permissions,
    /// Subjects that cross in neither direction. All begin with `$`.
    pub blocked: Vec<&'static str>,
    /// Subjects that only the peer may send: those of this server's JetStream domain. All begin with `$`.
    pub inbound_only: Vec<String>,
    /// Subjects that servers trust, see [`reserved`], cross in neither direction.
    pub blocks_reserved: bool,
}

impl Filter {
    /// Whether a message may be sent for a plain subscription of the peer, or for this queue group.
    #[inline]
    pub fn allows_outbound(&self, subject: &[u8], queue: Option<&[u8]>) -> bool {
        let subject = reply_routes::without_gateway_prefix(subject);
        if self.is_blocked(subject) || covers(&self.inbound_only, subject) {
            return false;
        }
        self.permissions.rules().is_none() || self.permissions.can_subscribe(subject, queue)
    }

    /// Whether a subject, or every subject that a wildcard matches, is blocked regardless of permissions.
    #[inline]
    pub fn is_blocked(&self, subject: &[u8]) -> bool {
        covers(&self.blocked, subject) || self.blocks_reserved && reserved::is_subject(subject)
    }

    /// Whether interest in `subject` may be announced, which requires that the peer may send a matching message.
    pub fn allows_announcing(&self, subject: &[u8]) -> bool {
        if reserved::is_link_control(subject) {
            return true;
        }
        if self.is_blocked(subject) {
            return false;
        }
        let Some(rules) = self.permissions.rules() else {
            return true;
        };
        if subject.starts_with(wire::headers::SERVICE_REPLY.as_bytes()) {
            return true;
        }
        let overlaps = |allowed: &String| subject::overlaps(allowed.as_bytes(), subject);
        let includes = |denied: &String| subject::is_subset(subject, denied.as_bytes());
        let allow = rules.publish.allow.as_ref();
        allow.is_none_or(|allow| allow.iter().any(overlaps))
            && !rules.publish.deny.iter().any(includes)
    }

    /// Whether interest of the peer could ever be served.
    pub fn allows_interest(&self, subject: &[u8], queue: Option<&[u8]>) -> bool {
        if reserved::is_link_control(subject) {
            return true;
        }
        if self.is_blocked(subject)
            || covers(&self.inbound_only, subject)
            || self.permissions.is_inbox_wildcard(subject)
        {
            return false;
        }
        if self.permissions.can_subscribe(subject, queue) {
            return true;
        }
        // A wildcard that is wider than the allow list receives the allowed part.
        let rules = self.permissions.rules();
        let allow = rules.and_then(|rules| rules.subscribe.allow.as_ref());
        let overlaps = |entry: &String| {
            let allowed = entry.split_ascii_whitespace().next().unwrap_or_default();
            subject::overlaps(allowed.as_bytes(), subject)
        };
        !subject::is_literal(subject) && allow.is_none_or(|allow| allow.iter().any(overlaps))
    }
}

#[inline]
fn covers(patterns: &[impl AsRef<str>], subject: &[u8]) -> bool {
    subject.starts_with(b"$")
        && patterns
            .iter()
            .any(|pattern| subject::is_subset(subject, pattern.as_ref().as_bytes()))
}

#[cfg(test)]
mod tests {
    use identity::{PermissionRules, SubjectRules};

    use super::*;

    fn filter() -> Filter {
        let rules = |allow: &str, deny: &str| SubjectRules {
            allow: Some(vec![allow.to_owned()]),
            deny: vec![deny.to_owned()],
        };
        Filter {
            permissions: Permissions::new(PermissionRules {
                publish: rules("up.>", "up.secret.>"),
                subscribe: rules("down.>", "down.secret"),
                allow_responses: None,
                has_private_inboxes: false,
                is_confined: false,
            }),
            blocked: vec!["$JS.API.>"],
            inbound_only: Vec::new(),
            blocks_reserved: true,
        }
    }

    #[test]
    fn only_interest_that_the_peer_could_serve_is_announced() {
        let filter = filter();
        for told in ["up.a", ">", "*.a", "$LDS.x", "_GR_.>", "_R_.x.>"] {
            assert!(filter.allows_announcing(told.as_bytes()), "{told}");
        }
        for hidden in ["down.a", "up.secret.*", "$JS.API.INFO", "$JS.LEADER.>"] {
            assert!(!filter.allows_announcing(hidden.as_bytes()), "{hidden}");
        }
    }

    #[test]
    fn a_wide_wildcard_gets_only_what_is_allowed() {
        let filter = filter();
        assert!(filter.allows_interest(b">", None));
        assert!(!filter.allows_interest(b"up.*", None));
        assert!(filter.allows_outbound(b"down.a", None));
        assert!(filter.allows_outbound(b"_GR_.aaaaaa.bbbbbb.down.a", None));
        for subject in ["down.secret", "other", "_GR_.aaaaaa.bbbbbb.down.secret"] {
            assert!(
                !filter.allows_outbound(subject.as_bytes(), None),
                "{subject}"
            );
        }
    }
}
