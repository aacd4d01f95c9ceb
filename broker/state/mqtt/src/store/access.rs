//! What the leafnode links between an edge and the store permit its devices.

use bytes::Bytes;
use wire::mqtt::{LinkRule, parse_link_rules};

use crate::session::{Exclusion, Filter};

/// The rules of each link, as [`wire::mqtt::link_rules`] gives them. Empty for an edge in the store's own cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Access(pub Vec<Bytes>);

impl Access {
    pub fn size(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    pub(crate) fn may_publish(&self, subject: &[u8]) -> bool {
        self.allows(subject, LinkRule::AllowPublish, LinkRule::DenyPublish)
    }

    pub(crate) fn may_receive(&self, subject: &[u8]) -> bool {
        self.allows(subject, LinkRule::AllowReceive, LinkRule::DenyReceive)
    }

    /// What the links deny of a filter.
    pub(super) fn exclusions(&self, filter: &Filter) -> Vec<Exclusion> {
        let mut exclusions = Vec::new();
        for link in &self.0 {
            let [allowed, denied] = [LinkRule::AllowReceive, LinkRule::DenyReceive].map(|wanted| {
                let rules = parse_link_rules(link).filter(|(rule, _)| *rule == wanted);
                Vec::from_iter(rules.map(|(_, pattern)| pattern))
            });
            let allowed = (!allowed.is_empty()).then_some(allowed.as_slice());
            exclusions.extend(Exclusion::of(filter, allowed, &denied));
        }
        exclusions
    }

    fn allows(&self, subject: &[u8], allow: LinkRule, deny: LinkRule) -> bool {
        self.0.iter().all(|link| {
            let filters = |wanted| parse_link_rules(link).filter(move |(rule, _)| *rule == wanted);
            let matches = |wanted| filters(wanted).any(|(_, it)| subject::matches(it, subject));
            // No filter matches an empty token, but a mapping does.
            !subject::tokens(subject).any(<[u8]>::is_empty)
                && !matches(deny)
                && (matches(allow) || filters(allow).next().is_none())
        })
    }
}
