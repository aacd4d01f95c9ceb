//! The permissions that decide which consumers may deliver to a connection's inboxes.

use std::collections::HashSet;

use identity::Permissions;

/// Limit on the remembered consumers of one connection. Beyond it, they are checked again.
const CONSUMERS_CACHED: usize = 256;

/// A client or leafnode whose publishing is restricted.
pub(crate) struct Receiver {
    pub permissions: Permissions,
    /// The ack prefixes of the consumers that it may use: those of this JetStream system, and those behind leafnodes.
    allowed: [HashSet<Box<[u8]>>; 2],
}

impl Receiver {
    /// `None` if the permissions allow every request.
    pub fn new(permissions: &Permissions) -> Option<Receiver> {
        let publish = &permissions.rules()?.publish;
        (publish.allow.is_some() || !publish.deny.is_empty()).then(|| Receiver {
            permissions: permissions.clone(),
            allowed: Default::default(),
        })
    }

    pub fn is_allowed(&self, ack_prefix: &[u8], is_foreign: bool) -> bool {
        self.allowed[usize::from(is_foreign)].contains(ack_prefix)
    }

    pub fn allow(&mut self, ack_prefix: &[u8], is_foreign: bool) {
        if self.allowed.iter().map(HashSet::len).sum::<usize>() >= CONSUMERS_CACHED {
            self.allowed = Default::default();
        }
        self.allowed[usize::from(is_foreign)].insert(ack_prefix.into());
    }
}
