//! The permissions that decide which consumers may deliver to a connection's inboxes.

use std::collections::HashMap;

use identity::Permissions;

/// Limit on the remembered consumers of one connection. Beyond it, they are checked again.
const CONSUMERS_CACHED: usize = 256;

/// Which of a consumer's messages a receiver may get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    All,
    /// Those for whose subject it may create a consumer, such as some keys of a bucket.
    Filtered,
}

/// A client or leafnode whose publishing is restricted.
pub(crate) struct Receiver {
    pub permissions: Permissions,
    /// The ack prefixes of the consumers that it may use: those of this JetStream system, and those behind leafnodes.
    allowed: [HashMap<Box<[u8]>, Access>; 2],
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

    pub fn access(&self, ack_prefix: &[u8], is_foreign: bool) -> Option<Access> {
        self.allowed[usize::from(is_foreign)]
            .get(ack_prefix)
            .copied()
    }

    pub fn allow(&mut self, ack_prefix: &[u8], is_foreign: bool, access: Access) {
        if self.allowed.iter().map(HashMap::len).sum::<usize>() >= CONSUMERS_CACHED {
            self.allowed = Default::default();
        }
        self.allowed[usize::from(is_foreign)].insert(ack_prefix.into(), access);
    }
}
