//! Authorized imports at run time.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use subject::Renaming;

use super::{account::Account, message::Message, registry::Registry, subscription::Sub};
use crate::{
    import_chain::Service,
    sharing_rules::{Export, Import, Latency, ResponseKind},
};

/// An imported stream.
pub struct StreamLink {
    pub importer: Weak<Account>,
    pub exporter: Arc<Account>,
    /// The filter by which the importing account names it.
    pub local: Vec<u8>,
    /// From the exporter's names to the importer's.
    pub renaming: Option<Renaming>,
    pub allow_trace: bool,
}

impl StreamLink {
    /// The subject that a message has in the importing account. `None` for a request or response that arrived through a
    /// service import, because those are not forwarded.
    pub(crate) fn imported<'a>(&self, message: &Message<'a>) -> Option<Cow<'a, [u8]>> {
        match &self.renaming {
            _ if message.chain.is_some() => None,
            None => Some(Cow::Borrowed(message.subject.as_bytes())),
            Some(renaming) => renaming.rename(&message.subject).map(Cow::Owned),
        }
    }

    /// The part of a subscription that overlaps this stream, as the exporting account names it.
    pub(crate) fn part_of(&self, filter: &[u8]) -> Option<Vec<u8>> {
        let common = subject::intersection(filter, &self.local)?;
        match &self.renaming {
            None => Some(common),
            Some(renaming) => renaming.undo(&common),
        }
    }
}

/// An imported service.
pub struct ServiceLink {
    pub registry: Weak<Registry>,
    pub importer: Weak<Account>,
    pub exporter: Arc<Account>,
    pub service: Arc<Service>,
    /// The service belongs to the servers, which always receive the requester's server and cluster.
    pub is_system: bool,
    /// From the exporter's names to the importer's.
    pub renaming: Option<Renaming>,
    pub share: bool,
    pub responses: ResponseKind,
    pub threshold: Duration,
    pub latency: Option<Arc<Latency>>,
    pub allow_trace: bool,
}

/// The authorized imports of one account.
#[derive(Default)]
pub struct Links {
    pub(crate) by_exporter: BTreeMap<String, Vec<ActiveImport>>,
}

impl Links {
    /// Whether a service import from `exporter` covers a request, whose subject is as the exporter names it.
    pub(crate) fn covers(&self, exporter: &str, request: &[u8]) -> bool {
        let mut imports = self.by_exporter.get(exporter).into_iter().flatten();
        imports.any(|active| {
            matches!(active.binding, Binding::Service(_))
                && subject::matches(active.import.subject.as_bytes(), request)
        })
    }
}

pub(crate) struct ActiveImport {
    pub import: Import,
    /// The export that allows it, without its access list.
    pub terms: Export,
    pub binding: Binding,
}

pub(crate) enum Binding {
    Stream(Arc<StreamLink>),
    /// The subscription for requests in the importing account.
    Service(Sub),
}
