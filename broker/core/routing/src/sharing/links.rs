//! Activates and deactivates imports when definitions change, and when accounts or activation tokens expire.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Instant,
};

use subject::Renaming;

use crate::{
    batch,
    import_chain::Service,
    model::{
        account::Account,
        imports::{ActiveImport, Binding, ServiceLink, StreamLink},
        subscription::{Sub, Target},
    },
    router::Router,
    sharing_rules::{
        Access, Export, Import, ShareKind, Sharing,
        definitions::{Definitions, Pair},
    },
};

/// The changes to one importer that remain after its pairs are linked.
#[derive(Default)]
struct Update {
    new_streams: Vec<Arc<StreamLink>>,
    obsolete: Vec<Binding>,
}

impl Router {
    /// Sets an account's exports and imports, and updates the accounts that import from it. An unauthorized import
    /// stays inactive until it is authorized.
    pub fn set_sharing(&self, account: &str, sharing: Sharing) {
        let mut definitions = self.sharing.lock();
        let affected = definitions.set(account, sharing);
        self.link(affected, &definitions);
    }

    /// Rechecks the imports whose activation token, or one of whose accounts, has become valid or has expired.
    pub fn check_activations(&self) {
        let mut definitions = self.sharing.lock();
        let affected = definitions.take_transitions(now_s());
        self.link(affected, &definitions);
    }

    /// Expires pending responses, and the reply prefixes of old requests from other clusters.
    pub fn expire_responses(&self) {
        let now = Instant::now();
        let names = self.expiring.take();
        for account in names.iter().filter_map(|name| self.find_account(name)) {
            subject::work::add(1);
            account.expire_responses(now);
            account.reply_routes.expire(now);
            if account.reply_routes.is_active() {
                account.expiry.set();
            }
        }
    }

    /// The export that authorizes an account's import, without its access list; `None` if the import is inactive.
    pub fn export_behind(&self, account: &str, import: &Import) -> Option<Export> {
        let account = self.existing_account(account)?;
        let links = account.links.lock();
        let link = links
            .by_exporter
            .get(&import.account)?
            .iter()
            .find(|link| link.import == *import)?;
        Some(link.terms.clone())
    }

    /// The exports and imports of an account.
    pub fn sharing(&self, account: &str) -> Arc<Sharing> {
        self.sharing.lock().get(account)
    }

    /// Reconciles links with the definitions. The caller holds their lock, so that two changes do not interleave.
    fn link(&self, pairs: BTreeSet<Pair>, definitions: &Definitions) {
        let mut by_importer: BTreeMap<&str, Vec<&Pair>> = BTreeMap::new();
        for pair in &pairs {
            by_importer.entry(&pair.importer).or_default().push(pair);
        }
        // The accounts on either side of a service import that has ended or changed.
        let mut parties: BTreeSet<String> = BTreeSet::new();
        // One at a time: while an importer has both an old and a new binding, its requests are forwarded twice.
        for (importer, pairs) in by_importer {
            let mut update = Update::default();
            for pair in pairs {
                self.link_pair(pair, definitions, &mut update);
            }
            let (account, mut old_streams) = (self.known_account(importer), Vec::new());
            for binding in update.obsolete {
                match binding {
                    Binding::Service(sub) => {
                        sub.close();
                        batch::run(|| account.remove(&sub));
                        if let Target::Service(link) = &sub.target {
                            parties.insert(importer.to_owned());
                            parties.insert(link.exporter.name().to_owned());
                        }
                    }
                    Binding::Stream(stream) => old_streams.push(stream),
                }
            }
            // Add the new streams before removing the old ones, so that no message is missed.
            account.add_stream_links(update.new_streams);
            account.remove_stream_links(&old_streams);
        }
        for party in parties {
            self.known_account(&party).recheck_responses();
        }
    }

    fn link_pair(&self, pair: &Pair, definitions: &Definitions, update: &mut Update) {
        let account = self.known_account(&pair.importer);
        let links = &mut account.links.lock().by_exporter;
        let mut old = VecDeque::from(links.remove(&pair.exporter).unwrap_or_default());
        let mut new = Vec::new();
        for import in definitions.imports(pair) {
            let mut allowed = definitions
                .authorize(&pair.importer, import, now_s())
                .map(terms);
            if allowed.is_none() && pair.exporter == self.system_account() {
                allowed = definitions.authorize_system(&pair.importer, import, now_s());
            }
            let Some(terms) = allowed else {
                tracing::debug!(
                    account = pair.importer,
                    exporter = import.account,
                    subject = import.subject,
                    "import is not authorized"
                );
                continue;
            };
            let identified = identified_acks(import, pair, definitions);
            for import in std::iter::once(import).chain(&identified) {
                // Usually the first, since imports keep their order.
                if let Some(known) = old
                    .iter()
                    .position(|it| it.import == *import && it.terms == terms)
                {
                    new.extend(old.remove(known));
                } else if let Some(binding) = self.bind(&account, import, &terms) {
                    if let Binding::Stream(stream) = &binding {
                        update.new_streams.push(stream.clone());
                    }
                    new.push(ActiveImport {
                        import: import.clone(),
                        terms: terms.clone(),
                        binding,
                    });
                }
            }
        }
        update
            .obsolete
            .extend(old.into_iter().map(|link| link.binding));
        if !new.is_empty() {
            new.shrink_to_fit();
            links.insert(pair.exporter.clone(), new);
        }
    }

    fn bind(&self, importer: &Arc<Account>, import: &Import, export: &Export) -> Option<Binding> {
        let has_wildcards = |name: &str| !subject::is_literal(name.as_bytes());
        let is_widened =
            !has_wildcards(&import.subject) && import.local.as_deref().is_some_and(has_wildcards);
        let read = match import.kind {
            _ if is_widened => Renaming::of_literal,
            ShareKind::Stream => Renaming::new,
            ShareKind::Service => Renaming::of_service,
        };
        let renaming = match &import.local {
            None => None,
            Some(local) => match read(&import.subject, local) {
                Ok(renaming) => Some(renaming),
                Err(error) => {
                    tracing::error!(account = importer.name(), subject = import.subject, %error, "ignoring import: invalid subject transform");
                    return None;
                }
            },
        };
        let exporter = self.account(&import.account);
        // The filter by which the importing account names what it imports.
        let local = renaming.as_ref().map(Renaming::new_names);
        let local = local.unwrap_or(import.subject.as_bytes()).to_vec();
        if import.kind == ShareKind::Stream {
            let link = StreamLink {
                importer: Arc::downgrade(importer),
                exporter,
                local,
                renaming,
                allow_trace: import.allow_trace,
            };
            return Some(Binding::Stream(Arc::new(link)));
        }
        let link = ServiceLink {
            registry: Arc::downgrade(&self.registry),
            is_system: import.account == self.system_account(),
            importer: Arc::downgrade(importer),
            exporter,
            service: Arc::new(Service {
                account: import.account.clone(),
                subject: export.subject.clone(),
            }),
            renaming,
            share: import.share,
            responses: export.responses,
            threshold: export.response_threshold,
            latency: export.latency.clone().map(Arc::new),
            allow_trace: export.allow_trace,
        };
        // No gossip: every server has the imports, and applies them where a request is published.
        let sub = Sub::internal(Target::Service(Arc::new(link)), &local, false);
        batch::run(|| importer.insert(&sub));
        Some(Binding::Service(sub))
    }
}

/// An import that counts the tokens of ack subjects also carries the same acks with their consumer's ID. Returns the import
/// for those, unless another one covers them.
fn identified_acks(import: &Import, pair: &Pair, definitions: &Definitions) -> Option<Import> {
    let is_renamed = |import: &Import| {
        let local = import.local.as_ref();
        local.is_some_and(|local| *local != import.subject)
    };
    let filter = wire::reserved::identified_acks(import.subject.as_bytes())?;
    let covers = |other: &Import| {
        other.kind == import.kind
            && !is_renamed(other)
            && subject::is_subset(&filter, other.subject.as_bytes())
            && (definitions.authorize(&pair.importer, other, now_s())).is_some()
    };
    if is_renamed(import) || definitions.imports(pair).any(covers) {
        return None;
    }
    Some(Import {
        subject: String::from_utf8(filter).ok()?,
        local: None,
        ..import.clone()
    })
}

/// A copy of an export without its access list. The list can be as long as the number of accounts, and no binding
/// depends on it.
fn terms(export: &Export) -> Export {
    Export {
        access: Access::Accounts(Vec::new()),
        subject: export.subject.clone(),
        latency: export.latency.clone(),
        ..*export
    }
}

fn now_s() -> i64 {
    jiff::Timestamp::now().as_second()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The subject that is added for the first of these imports.
    fn added(subjects: &[&str]) -> Option<String> {
        let imports = subjects.iter().map(|subject| Import {
            kind: ShareKind::Service,
            account: "A".to_owned(),
            subject: (*subject).to_owned(),
            local: None,
            share: false,
            allow_trace: false,
            activation: None,
        });
        let importer = Sharing {
            imports: imports.collect(),
            ..Sharing::default()
        };
        let exporter = Sharing {
            exports: vec![Export {
                kind: ShareKind::Service,
                subject: "$JS.ACK.>".to_owned(),
                access: Access::Public,
                responses: Default::default(),
                response_threshold: Export::RESPONSE_THRESHOLD,
                latency: None,
                allow_trace: false,
            }],
            ..Sharing::default()
        };
        let first = importer.imports[0].clone();
        let mut definitions = Definitions::default();
        definitions.set("A", exporter);
        let pairs = definitions.set("B", importer);
        let pair = pairs.first().expect("B imports from A");
        identified_acks(&first, pair, &definitions).map(|import| import.subject)
    }

    #[test]
    fn an_import_of_short_acks_carries_identified_ones_once() {
        let short = "$JS.ACK.S.C.*.*.*.*.*";
        let identified = "$JS.ACK.S.C.S.C.*.*.*.*.*.*";
        assert_eq!(added(&[short]).as_deref(), Some(identified));
        assert_eq!(added(&[short, "$JS.ACK.*.*.S.C.>"]), None);
        assert_eq!(added(&["$JS.ACK.S.C.>"]), None);
    }
}
