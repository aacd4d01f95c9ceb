//! Authorized imports at run time.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Instant, SystemTime, UNIX_EPOCH},
};

use subject::Renaming;

use super::{
    Export, Import, ServiceLink, ShareKind, Sharing, import_chain::Service, shadows::StreamLink,
};
use crate::{
    account::Account,
    batch,
    router::Router,
    subscription::{NewSub, Sub, Target},
};

/// The exports and imports of every account, by name.
pub type Definitions = BTreeMap<String, Arc<Sharing>>;

/// The authorized imports of one account.
#[derive(Default)]
pub struct Links {
    list: Vec<Link>,
}

struct Link {
    import: Import,
    /// The export that allows it.
    export: Export,
    binding: Binding,
}

#[derive(Clone)]
enum Binding {
    Stream(Arc<StreamLink>),
    /// The subscription for requests in the importing account.
    Service(Sub),
}

impl Router {
    /// Sets an account's exports and imports, and updates the accounts that import from it. An unauthorized import
    /// stays inactive until it is authorized.
    pub fn set_sharing(self: &Arc<Self>, account: &str, sharing: Sharing) {
        let mut definitions = self.sharing.lock();
        let before = match sharing == Sharing::default() {
            true => definitions.remove(account),
            false => definitions.insert(account.to_owned(), Arc::new(sharing)),
        };
        if before.as_deref() == definitions.get(account).map(|now| &**now) {
            return;
        }
        let concerned: Vec<String> = definitions
            .iter()
            .filter(|(_, sharing)| sharing.imports.iter().any(|one| one.account == account))
            .map(|(name, _)| name.clone())
            .filter(|name| name != account)
            .collect();
        for importer in concerned.iter().map(String::as_str).chain([account]) {
            self.link(importer, &definitions);
        }
    }

    /// Checks the imports again whose activation token has a validity period.
    pub fn check_activations(self: &Arc<Self>) {
        let definitions = self.sharing.lock();
        let timed = |sharing: &Sharing| {
            let mut activations = sharing.imports.iter().flat_map(|one| &one.activation);
            activations.any(|activation| {
                activation.expires_at_s.is_some() || activation.not_before_s.is_some()
            })
        };
        for (importer, _) in definitions.iter().filter(|(_, sharing)| timed(sharing)) {
            self.link(importer, &definitions);
        }
    }

    /// Expires pending responses, and the reply prefixes of old requests from other clusters.
    pub fn expire_responses(&self) {
        let now = Instant::now();
        for account in self.accounts_with_pending_replies() {
            account.expire_responses(now);
            account.reply_routes.expire(now);
        }
    }

    /// The export that authorizes an account's import; `None` if the import is inactive.
    pub fn export_behind(&self, account: &str, import: &Import) -> Option<Export> {
        let account = self.existing_account(account)?;
        let links = account.links.lock();
        let link = links.list.iter().find(|link| link.import == *import)?;
        Some(link.export.clone())
    }

    /// The exports and imports of an account.
    pub fn sharing(&self, account: &str) -> Arc<Sharing> {
        self.sharing
            .lock()
            .get(account)
            .cloned()
            .unwrap_or_default()
    }

    /// Reconciles an account's links with its imports and the other accounts' exports. The caller holds the lock on the
    /// definitions, so that two changes do not interleave.
    fn link(self: &Arc<Self>, importer: &str, definitions: &Definitions) {
        let account = self.known_account(importer);
        let imports = definitions
            .get(importer)
            .map_or(&[][..], |sharing| &sharing.imports);
        let mut links = account.links.lock();
        let mut old = std::mem::take(&mut *links).list;
        let mut streams_changed = false;
        for import in imports {
            let Some(export) = allowed(importer, import, definitions) else {
                tracing::debug!(
                    account = importer,
                    exporter = import.account,
                    subject = import.subject,
                    "import is not authorized"
                );
                continue;
            };
            let known = old
                .iter()
                .position(|link| link.import == *import && link.export == *export);
            let binding = match known {
                Some(known) => Some(old.swap_remove(known).binding),
                None => self.bind(&account, import, export),
            };
            let Some(binding) = binding else { continue };
            streams_changed |= known.is_none() && import.kind == ShareKind::Stream;
            links.list.push(Link {
                import: import.clone(),
                export: export.clone(),
                binding,
            });
        }
        for link in old {
            match link.binding {
                Binding::Service(sub) => {
                    sub.close();
                    batch::run(|| account.remove(&sub));
                }
                Binding::Stream(_) => streams_changed = true,
            }
        }
        if streams_changed {
            let streams = links.list.iter().filter_map(|link| match &link.binding {
                Binding::Stream(stream) => Some(stream.clone()),
                Binding::Service(_) => None,
            });
            account.set_stream_links(streams.collect());
        }
    }

    fn bind(
        self: &Arc<Self>,
        importer: &Arc<Account>,
        import: &Import,
        export: &Export,
    ) -> Option<Binding> {
        let read = match import.kind {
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
        if import.kind == ShareKind::Stream {
            let local = local_subject(import, renaming.as_ref());
            let link = StreamLink {
                importer: Arc::downgrade(importer),
                exporter,
                local,
                renaming,
                allow_trace: import.allow_trace,
            };
            return Some(Binding::Stream(Arc::new(link)));
        }
        let local = local_subject(import, renaming.as_ref());
        let link = ServiceLink {
            router: Arc::downgrade(self),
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
        let sub = Sub::new(NewSub {
            target: Target::Service(Arc::new(link)),
            subject: &local,
            queue: b"",
            sid: b"",
            deny: None,
            weight: 1,
            // Every server has the imports, and applies them where a request is published.
            gossip: false,
        });
        batch::run(|| importer.insert(&sub));
        Some(Binding::Service(sub))
    }
}

/// The filter by which the importing account names what it imports.
fn local_subject(import: &Import, renaming: Option<&Renaming>) -> Vec<u8> {
    renaming
        .map_or(import.subject.as_bytes(), Renaming::new_names)
        .to_vec()
}

/// The export that allows an import: the one of exactly its subject, or else any.
fn allowed<'d>(
    importer: &str,
    import: &Import,
    definitions: &'d Definitions,
) -> Option<&'d Export> {
    let now_s = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs();
    let now_s = i64::try_from(now_s).unwrap_or(i64::MAX);
    let exports = &definitions.get(&import.account)?.exports;
    let exact = exports
        .iter()
        .find(|export| export.kind == import.kind && export.subject == import.subject);
    if let Some(exact) = exact {
        return exact.allows(importer, import, now_s).then_some(exact);
    }
    exports
        .iter()
        .find(|export| export.allows(importer, import, now_s))
}
