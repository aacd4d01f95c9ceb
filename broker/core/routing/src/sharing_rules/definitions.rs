//! The exports and imports of all accounts, indexed so that a change visits only the imports that it can affect.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use subject::{FilterIndex, work};

use super::{Access, Export, Import, ResponseKind, ShareKind, Sharing};

/// The services that the system account exports by default, each to the account that the wildcard names.
const SYSTEM_SERVICES: [&str; 2] = ["$SYS.REQ.ACCOUNT.*.CONNZ", "$SYS.REQ.ACCOUNT.*.STATZ"];
const SYSTEM_SERVICE_ACCESS: Access = Access::TokenPosition(4);

/// The imports of one account from another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pair {
    pub exporter: String,
    pub importer: String,
}

#[derive(Default)]
pub struct Definitions {
    accounts: BTreeMap<String, Definition>,
    /// The positions among the importer's imports.
    pairs: BTreeMap<Pair, Vec<usize>>,
    /// The Unix times, in seconds, at which an activation token becomes valid or expires.
    transitions: BTreeMap<i64, BTreeSet<Pair>>,
    /// The accounts that expire, by that time.
    expiries: BTreeSet<(i64, String)>,
    checked_s: i64,
}

struct Definition {
    sharing: Arc<Sharing>,
    /// The positions of the exports, by subject.
    exports: FilterIndex,
}

fn transitions(import: &Import) -> impl Iterator<Item = i64> {
    let activation = import.activation.iter();
    activation
        .flat_map(|it| [it.not_before_s, it.expires_at_s])
        .flatten()
}

impl Definitions {
    pub(crate) fn get(&self, account: &str) -> Arc<Sharing> {
        self.accounts
            .get(account)
            .map(|it| it.sharing.clone())
            .unwrap_or_default()
    }

    /// Replaces an account's definition. Returns the pairs that have to be linked again.
    pub(crate) fn set(&mut self, account: &str, new: Sharing) -> BTreeSet<Pair> {
        let (old, mut affected) = (self.get(account), BTreeSet::new());
        if old.imports != new.imports {
            affected = self.replace_imports(account, &old.imports, &new.imports);
        }
        if old.exports != new.exports {
            affected.extend(self.pairs_of_exporter(account));
        }
        if old.expires_at_s != new.expires_at_s {
            if let Some(at_s) = old.expires_at_s {
                self.expiries.remove(&(at_s, account.to_owned()));
            }
            if let Some(at_s) = new.expires_at_s {
                self.expiries.insert((at_s, account.to_owned()));
            }
            affected.extend(self.pairs_of(account));
        }
        if new == Sharing::default() {
            self.accounts.remove(account);
        } else if new != *old {
            let mut exports = FilterIndex::default();
            for (export, position) in new.exports.iter().zip(0..) {
                exports.insert(export.subject.as_bytes(), position);
            }
            let sharing = Arc::new(new);
            self.accounts
                .insert(account.to_owned(), Definition { sharing, exports });
        }
        affected
    }

    fn pairs_of_exporter(&self, account: &str) -> Vec<Pair> {
        let first = Pair {
            exporter: account.to_owned(),
            importer: String::new(),
        };
        let pairs = self.pairs.range(first..).map(|(pair, _)| pair);
        let own = pairs.take_while(|it| it.exporter == account);
        own.cloned().collect()
    }

    /// The pairs in which an account exports or imports.
    fn pairs_of(&self, account: &str) -> Vec<Pair> {
        let mut pairs = self.pairs_of_exporter(account);
        for import in &self.get(account).imports {
            pairs.push(Pair {
                exporter: import.account.clone(),
                importer: account.to_owned(),
            });
        }
        pairs
    }

    fn has_expired(&self, account: &str, now_s: i64) -> bool {
        let definition = self.accounts.get(account);
        let expires_at_s = definition.and_then(|it| it.sharing.expires_at_s);
        expires_at_s.is_some_and(|at_s| at_s <= now_s)
    }

    /// Returns the pairs of the old and the new imports.
    fn replace_imports(
        &mut self,
        importer: &str,
        old: &[Import],
        new: &[Import],
    ) -> BTreeSet<Pair> {
        let pair = |import: &Import| Pair {
            exporter: import.account.clone(),
            importer: importer.to_owned(),
        };
        for import in old {
            self.pairs.remove(&pair(import));
            for at_s in transitions(import) {
                let pairs = self.transitions.entry(at_s).or_default();
                pairs.remove(&pair(import));
                if pairs.is_empty() {
                    self.transitions.remove(&at_s);
                }
            }
        }
        for (position, import) in new.iter().enumerate() {
            self.pairs.entry(pair(import)).or_default().push(position);
            for at_s in transitions(import) {
                self.transitions
                    .entry(at_s)
                    .or_default()
                    .insert(pair(import));
            }
        }
        old.iter().chain(new).map(pair).collect()
    }

    /// The pairs with an activation token or an account that has become valid or expired since the last call. The clock
    /// may go backwards.
    pub(crate) fn take_transitions(&mut self, now_s: i64) -> BTreeSet<Pair> {
        let last_s = std::mem::replace(&mut self.checked_s, now_s);
        let from_s = last_s.min(now_s);
        let to_s = last_s.max(now_s);
        let passed = self.transitions.range(from_s..=to_s);
        let mut due: BTreeSet<Pair> = passed.flat_map(|(_, pairs)| pairs).cloned().collect();
        let expiries = self.expiries.range((from_s, String::new())..);
        for (_, account) in expiries.take_while(|(at_s, _)| *at_s <= to_s) {
            due.extend(self.pairs_of(account));
        }
        due
    }

    pub(crate) fn imports(&self, pair: &Pair) -> impl Iterator<Item = &Import> {
        let positions = self.pairs.get(pair).into_iter().flatten();
        positions.map(|at| &self.accounts[&pair.importer].sharing.imports[*at])
    }

    /// The default export that allows an import from the system account. An explicit export that covers it replaces it.
    pub(crate) fn authorize_system(
        &self,
        importer: &str,
        import: &Import,
        now_s: i64,
    ) -> Option<Export> {
        let defaults = SYSTEM_SERVICES.map(|subject| Export {
            kind: ShareKind::Service,
            subject: subject.to_owned(),
            access: SYSTEM_SERVICE_ACCESS,
            responses: ResponseKind::Stream,
            response_threshold: Export::RESPONSE_THRESHOLD,
            latency: None,
            allow_trace: false,
        });
        let export = defaults
            .into_iter()
            .find(|it| it.allows(importer, import, now_s))?;
        let is_replaced = self.get(&import.account).exports.iter().any(|it| {
            it.kind == import.kind
                && subject::is_subset(import.subject.as_bytes(), it.subject.as_bytes())
        });
        // In these subjects, `PING` stands for all accounts.
        (!is_replaced && importer != "PING").then_some(export)
    }

    /// The export that allows an import: the one of exactly its subject, or else the first.
    pub(crate) fn authorize(&self, importer: &str, import: &Import, now_s: i64) -> Option<&Export> {
        work::add(1);
        if self.has_expired(importer, now_s) || self.has_expired(&import.account, now_s) {
            return None;
        }
        let Definition { sharing, exports } = self.accounts.get(&import.account)?;
        let candidates = || {
            let positions = exports.matching(import.subject.as_bytes()).flatten();
            positions.map(|at| *at as usize)
        };
        let allows = |at: &usize| sharing.exports[*at].allows(importer, import, now_s);
        let is_exact = |at: &usize| {
            let export = &sharing.exports[*at];
            export.kind == import.kind && export.subject == import.subject
        };
        let position = match candidates().find(is_exact) {
            Some(exact) => Some(exact).filter(allows),
            None => candidates().filter(allows).min(),
        };
        Some(&sharing.exports[position?])
    }
}
