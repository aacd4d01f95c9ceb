//! The forwarding table: which messages and interest cross which kind of server link.
//!
//! Three facts explain it. Routes and gateways form full meshes, so a message takes one hop in each. Leafnodes form a
//! tree, so a hub relays between its spokes and its own meshes. Every server of a clustered spoke has its own link to
//! the hub, so that link carries only that server's traffic.

/// The kind of peer at the other end of a server link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkKind {
    /// A server of the same cluster.
    Route,
    /// A leafnode for which this server is the hub.
    Spoke,
    /// The hub of which this server is a leafnode.
    Hub,
    /// A server of another cluster of the super-cluster.
    Gateway,
}

/// The source of a message or an interest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A client or service of this server, or an import from another account.
    Local,
    Link(LinkKind),
}

/// The priority of queue group members behind a link. The earliest tier that has a member wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// As likely as the members of this server.
    Cluster,
    Leafnode,
    /// The one with the lowest round-trip time.
    Gateway,
    /// Used only if the sender chose this server, and its last local member has left since.
    Fallback,
    Never,
}

/// The rule for one source and one kind of link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// Its messages go to plain subscriptions behind the link.
    pub forwards: bool,
    /// Its interest is announced on the link.
    pub announces: bool,
    pub queues: Tier,
}

#[inline]
pub const fn rule(from: Source, to: LinkKind) -> Rule {
    use LinkKind::{Gateway, Hub, Route, Spoke};
    use Source::{Link, Local};
    let (forwards, announces, queues) = match (from, to) {
        (Local | Link(Spoke), Route) => (true, true, Tier::Cluster),
        (Local | Link(Spoke), Spoke | Hub) => (true, true, Tier::Leafnode),
        (Local | Link(Spoke), Gateway) => (true, true, Tier::Gateway),

        (Link(Route), Route) => (false, false, Tier::Fallback),
        (Link(Route), Spoke) => (true, true, Tier::Leafnode),
        (Link(Route), Hub) => (false, false, Tier::Never),
        (Link(Route), Gateway) => (false, true, Tier::Never),

        (Link(Hub), Route | Gateway) => (false, false, Tier::Never),
        (Link(Hub), Spoke) => (true, true, Tier::Leafnode),
        (Link(Hub), Hub) => (true, false, Tier::Leafnode),

        (Link(Gateway), Route) => (true, false, Tier::Cluster),
        (Link(Gateway), Spoke) => (true, true, Tier::Leafnode),
        (Link(Gateway), Hub | Gateway) => (false, false, Tier::Never),
    };
    Rule {
        forwards,
        announces,
        queues,
    }
}

impl LinkKind {
    /// Whether mappings and service imports apply to inbound messages. In a mesh the sender has applied them already;
    /// across a leafnode link each side has its own.
    #[inline]
    pub const fn is_ingress(self) -> bool {
        match self {
            LinkKind::Route | LinkKind::Gateway => false,
            LinkKind::Spoke | LinkKind::Hub => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{LinkKind::*, *};

    const KINDS: [LinkKind; 4] = [Route, Spoke, Hub, Gateway];

    #[test]
    fn announced_interest_is_served() {
        for holder in KINDS {
            for listener in KINDS {
                if rule(Source::Link(holder), listener).announces {
                    let back = rule(Source::Link(listener), holder);
                    assert!(back.forwards, "{holder:?} announced to {listener:?}");
                    assert_ne!(back.queues, Tier::Never);
                }
            }
        }
    }

    #[test]
    fn a_message_takes_one_hop_in_a_mesh() {
        for (from, to) in [(Route, Route), (Route, Gateway), (Gateway, Gateway)] {
            assert!(!rule(Source::Link(from), to).forwards);
        }
    }
}
