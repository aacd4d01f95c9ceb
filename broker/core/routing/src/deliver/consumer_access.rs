//! Decides whether permissions allow any use of a consumer: to pull from it, bind to it, create it or acknowledge it.

use identity::Permissions;

use crate::{
    link_filter::Filter,
    model::{account::Account, imports::Binding, receiver::Access, subscription::Target},
    reserved,
};

const LOCAL_API: &[u8] = b"$JS.API";
const ANY_DOMAIN_API: &[u8] = b"$JS.*.API";
/// The dots in an ack subject without a domain and an account hash, and the fewest in one that has them.
const SHORT_ACK_DOTS: usize = 8;
const LONG_ACK_DOTS: usize = 10;

/// The consumer that sent a delivery.
pub(super) struct Consumer<'a> {
    ack_subject: &'a [u8],
    /// The part of the ack subject that is the same for all of its deliveries.
    pub ack_prefix: &'a [u8],
    stream: &'a [u8],
    name: &'a [u8],
    /// It is behind a leafnode, so its domain and the imports on the way are unknown.
    pub is_foreign: bool,
}

impl<'a> Consumer<'a> {
    /// `None` unless `reply` is an ack subject.
    pub fn of(reply: &'a [u8], is_foreign: bool) -> Option<Consumer<'a>> {
        if !reply.starts_with(reserved::ACK) {
            return None;
        }
        let mut dots = memchr::memchr_iter(b'.', reply);
        let before_stream = match memchr::memchr_iter(b'.', reply).count() {
            SHORT_ACK_DOTS => dots.nth(1)?,
            LONG_ACK_DOTS.. => dots.nth(3)?,
            _ => return None,
        };
        let before_name = dots.next()?;
        let after_name = dots.next()?;
        Some(Consumer {
            ack_subject: reply,
            ack_prefix: &reply[..after_name],
            stream: &reply[before_stream + 1..before_name],
            name: &reply[before_name + 1..after_name],
            is_foreign,
        })
    }

    /// `None` if the permissions allow no use of this consumer. `link` is the filter of a receiver that is a leafnode.
    pub fn access(
        &self,
        permissions: &Permissions,
        account: &Account,
        link: Option<&Filter>,
    ) -> Option<Access> {
        let mut requests = self.imported_requests(permissions, account);
        for prefix in self.api_prefixes(permissions, account, link) {
            requests.extend(self.requests(permissions, &prefix));
        }
        let is_permitted = |request: &Vec<u8>| {
            link.is_none_or(|filter| !filter.is_blocked(request))
                && can_publish_within(permissions, request)
        };
        requests.retain(is_permitted);
        let is_filtered = !self.is_foreign && requests == [self.creation(LOCAL_API, b">")];
        if self.has_ack_grant(permissions) {
            Some(Access::All)
        } else if is_filtered {
            Some(Access::Filtered)
        } else {
            (!requests.is_empty()).then_some(Access::All)
        }
    }

    pub fn pull_subject(&self) -> Vec<u8> {
        let call = b"CONSUMER.MSG.NEXT".as_slice();
        [LOCAL_API, call, self.stream, self.name].join(&b'.')
    }

    /// Whether [`Access::Filtered`] covers a stored subject.
    pub fn may_filter(&self, permissions: &Permissions, stored: &[u8]) -> bool {
        permissions.can_publish(&self.creation(LOCAL_API, stored))
    }

    /// Only an entry for acks counts. Otherwise denying the API would stop no delivery.
    fn has_ack_grant(&self, permissions: &Permissions) -> bool {
        let matches = |filter: &[u8]| subject::matches(filter, self.ack_subject);
        let is_grant = |entry: &[u8]| {
            entry.starts_with(reserved::ACK)
                && (matches(entry)
                    || reserved::identified_acks(entry).is_some_and(|filter| matches(&filter)))
        };
        allowed(permissions).any(is_grant) && permissions.can_publish(self.ack_subject)
    }

    /// The filters of the requests that use this consumer.
    fn requests(&self, permissions: &Permissions, api_prefix: &[u8]) -> Vec<Vec<u8>> {
        let request = |call: &str, names: &[&[u8]]| {
            let start = [api_prefix, b"CONSUMER".as_slice(), call.as_bytes()];
            [start.as_slice(), names].concat().join(&b'.')
        };
        let names = [self.stream, self.name];
        let mut requests = vec![
            request("MSG.NEXT", &names),
            request("CREATE", &[self.stream]),
            request("CREATE", &names),
            request("DURABLE.CREATE", &names),
            self.creation(api_prefix, b">"),
        ];
        // A client binds to a push consumer by requesting its info. One that may not acknowledge only monitors it.
        if permissions.can_publish(self.ack_subject) {
            requests.push(request("INFO", &names));
        }
        requests
    }

    /// The request that creates this consumer with a filter.
    fn creation(&self, api_prefix: &[u8], filter: &[u8]) -> Vec<u8> {
        let call = b"CONSUMER.CREATE".as_slice();
        [api_prefix, call, self.stream, self.name, filter].join(&b'.')
    }

    /// The prefixes under which the receiver may know the consumer's API, other than through this account's imports.
    fn api_prefixes(
        &self,
        permissions: &Permissions,
        account: &Account,
        link: Option<&Filter>,
    ) -> Vec<Vec<u8>> {
        let mut prefixes = vec![LOCAL_API];
        if self.is_foreign {
            prefixes.push(ANY_DOMAIN_API);
        }
        // A leafnode's permissions apply before this server's domain is mapped away.
        let own_domain = link.into_iter().flat_map(|filter| &filter.inbound_only);
        prefixes.extend(own_domain.filter_map(|entry| api_prefix(entry.as_bytes())));
        let may_lead_there = |entry: &&[u8]| self.is_foreign || entry.starts_with(b"$JS.");
        let mut prefixes: Vec<Vec<u8>> = prefixes.into_iter().map(<[u8]>::to_vec).collect();
        for entry in allowed(permissions).filter(may_lead_there) {
            match api_prefix(entry) {
                Some(prefix) => prefixes.push(prefix.to_vec()),
                None => prefixes.extend(self.served_prefix(account, entry)),
            }
        }
        prefixes.sort_unstable();
        prefixes.dedup();
        prefixes
    }

    /// The API prefix that an entry such as `shop.>` or `$JS.edge.>` covers. Only another server's subscription to that
    /// API distinguishes it from an entry for ordinary subjects.
    fn served_prefix(&self, account: &Account, entry: &[u8]) -> Option<Vec<u8>> {
        let stem = entry.strip_suffix(b".>")?;
        let call = b"CONSUMER.MSG.NEXT".as_slice();
        let is_served = |prefix: &Vec<u8>| {
            let pull = [prefix.as_slice(), call, self.stream, self.name].join(&b'.');
            let matches = account.matches(&pull);
            let members = matches.queues().flat_map(|queue| queue.all());
            let mut all = matches.plain().chain(members);
            all.any(|sub| {
                sub.remote().is_some() && api_prefix(sub.subject()) == Some(prefix.as_slice())
            })
        };
        let candidates = [stem.to_vec(), [stem, b".API".as_slice()].concat()];
        candidates.into_iter().find(is_served)
    }

    /// The filters of the requests, as the account's service imports name them.
    fn imported_requests(&self, permissions: &Permissions, account: &Account) -> Vec<Vec<u8>> {
        let prefixes = [LOCAL_API, ANY_DOMAIN_API];
        let requests = prefixes.map(|it| self.requests(permissions, it)).concat();
        let mut imported = Vec::new();
        let links = account.links.lock();
        for active in links.by_exporter.values().flatten() {
            if let Binding::Service(sub) = &active.binding
                && let Target::Service(service) = &sub.target
            {
                imported.extend(requests.iter().filter_map(|request| {
                    let common = subject::intersection(request, active.import.subject.as_bytes())?;
                    match &service.renaming {
                        None => Some(common),
                        Some(renaming) => renaming.rename(&common),
                    }
                }));
            }
        }
        imported
    }
}

/// The entries of the allow list for publishing.
fn allowed(permissions: &Permissions) -> impl Iterator<Item = &[u8]> {
    let rules = permissions.rules();
    let allow = rules.and_then(|rules| rules.publish.allow.as_ref());
    allow.into_iter().flatten().map(String::as_bytes)
}

/// The API prefix of an entry such as `$JS.hub.API.>` or `shop.CONSUMER.INFO.>`.
fn api_prefix(entry: &[u8]) -> Option<&[u8]> {
    match memchr::memmem::find(entry, b".CONSUMER.") {
        Some(end) => Some(&entry[..end]),
        None => entry
            .strip_suffix(b".>")
            .filter(|prefix| prefix.ends_with(b".API")),
    }
}

/// Whether the permissions allow publishing to some subject that a filter matches.
fn can_publish_within(permissions: &Permissions, filter: &[u8]) -> bool {
    let allows_example = |filter: &[u8]| {
        let tokens = subject::tokens(filter).map(|token| match subject::is_literal(token) {
            true => token,
            false => b"_".as_slice(),
        });
        let example: Vec<&[u8]> = tokens.collect();
        permissions.can_publish(&example.join(&b'.'))
    };
    allows_example(filter)
        || allowed(permissions)
            .filter_map(|entry| subject::intersection(entry, filter))
            .any(|common| allows_example(&common))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use identity::{PermissionRules, SubjectRules};

    use super::*;

    const ACKS: [&str; 2] = ["$JS.ACK.S.C.1.2.3.4.5", "$JS.ACK.hub.hash.S.C.1.2.3.4.5"];

    /// An empty `allow` stands for no allow list.
    fn is_usable(allow: &str, deny: &str, is_foreign: bool, link: Option<&Filter>) -> bool {
        let list = |text: &str| -> Vec<String> {
            text.split_ascii_whitespace().map(str::to_owned).collect()
        };
        let permissions = Permissions::new(PermissionRules {
            publish: SubjectRules {
                allow: (!allow.is_empty()).then(|| list(allow)),
                deny: list(deny),
            },
            ..PermissionRules::default()
        });
        let account = Account::new("A", Arc::default(), &Default::default(), &Arc::default());
        let consumer = Consumer::of(ACKS[0].as_bytes(), is_foreign).unwrap();
        consumer.access(&permissions, &account, link).is_some()
    }

    #[test]
    fn both_forms_of_an_ack_subject_name_the_consumer() {
        for ack in ACKS {
            let consumer = Consumer::of(ack.as_bytes(), false).unwrap();
            assert_eq!([consumer.stream, consumer.name], [b"S", b"C"]);
            assert!(consumer.ack_prefix.ends_with(b".S.C"));
        }
        assert!(Consumer::of(b"$JS.ACK.S.C", false).is_none());
        assert!(Consumer::of(b"_INBOX.a.S.C.1.2.3.4.5", false).is_none());
    }

    #[test]
    fn each_use_of_a_consumer_counts_for_that_consumer_only() {
        for entry in [
            "$JS.API.CONSUMER.MSG.NEXT.S.C",
            "$JS.API.CONSUMER.INFO.S.C $JS.*.S.C.>",
            "$JS.API.CONSUMER.CREATE.S",
            "$JS.API.CONSUMER.CREATE.S.*.$KV.settings.flags",
            "$JS.API.CONSUMER.DURABLE.CREATE.S.C",
            "$JS.hub.API.CONSUMER.*.S.>",
            "$JS.ACK.S.C.>",
        ] {
            assert!(is_usable(entry, "", false, None), "{entry}");
            assert!(!is_usable(entry, "$JS.>", false, None), "{entry}");
            let other = entry.replace(".S", ".T");
            assert!(!is_usable(&other, "", false, None), "{other}");
        }
    }

    #[test]
    fn monitoring_a_consumer_is_no_use_of_it() {
        assert!(!is_usable("$JS.API.CONSUMER.INFO.>", "", false, None));
    }

    #[test]
    fn denying_the_api_leaves_only_consumers_behind_leafnodes() {
        for allow in ["", ">", "$JS.>", "shop.API.>"] {
            assert!(!is_usable(allow, "$JS.API.>", false, None), "{allow}");
            assert!(is_usable(allow, "$JS.API.>", true, None), "{allow}");
        }
        assert!(!is_usable("orders.>", "", true, None));
    }

    #[test]
    fn a_leafnode_needs_the_domain_of_its_hub() {
        let filter = Filter {
            blocked: vec!["$JS.API.>"],
            inbound_only: vec!["$JS.hub.API.>".to_owned()],
            ..Filter::default()
        };
        assert!(is_usable("", "$JS.API.>", false, Some(&filter)));
        assert!(!is_usable("", "$JS.hub.API.>", false, Some(&filter)));
    }
}
