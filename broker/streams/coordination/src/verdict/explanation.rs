//! The action, the reason and the remedy of each [`Verdict`].

use std::fmt;

use diagnostics::health::{StoreAction, StoreVerdict};

use super::{Rollback, Verdict};

const JOINS_EMPTY: &str = "The server joins with an empty store. The former one is kept in a fenced-* directory \
    beside it, and may have messages that the cluster lacks; see `weir set-aside list`";
const START_OR_RECOVER: &str = "Start them with their stores. If they are lost for good, start them with empty \
    stores, or approve a forced recovery. If they never were members, take them out of the routes and restart";

impl Verdict {
    pub fn action(&self) -> StoreAction {
        match self {
            Verdict::Serve => StoreAction::Serve,
            Verdict::Incomplete(_) | Verdict::Duplicate | Verdict::MarkedDuplicate(_) => {
                StoreAction::Refuse
            }
            Verdict::Fenced
            | Verdict::Superseded(_)
            | Verdict::CopyOf(_)
            | Verdict::Forked(_)
            | Verdict::Diverged => StoreAction::SetAside,
            Verdict::AwaitsMembers(..)
            | Verdict::AwaitsMajority(_)
            | Verdict::AwaitsOriginal(_)
            | Verdict::RolledBack(..)
            | Verdict::AwaitsCluster
            | Verdict::Excluded(_)
            | Verdict::Suspended(_) => StoreAction::Wait,
            Verdict::CatchingUp(..) | Verdict::Survivor => StoreAction::Rebuild,
        }
    }

    /// Whether the store must be closed, and not be opened again.
    pub fn ends_store(&self) -> bool {
        matches!(self.action(), StoreAction::SetAside | StoreAction::Refuse)
    }

    pub fn report(&self) -> StoreVerdict {
        StoreVerdict {
            action: self.action(),
            reason: self.reason(),
            remedy: self.remedy(),
        }
    }

    fn reason(&self) -> String {
        match self {
            Verdict::Serve => String::new(),
            Verdict::Incomplete(part) => format!(
                "the store {} has data, but its {:?} is missing",
                part.parent().unwrap_or(part).display(),
                part.file_name().unwrap_or_default(),
            ),
            Verdict::Duplicate | Verdict::MarkedDuplicate(_) => {
                "this store and that of another server are copies of each other, and a peer chose the other".into()
            }
            Verdict::Fenced => "the cluster has continued without this store".into(),
            Verdict::Superseded(server) => format!(
                "this cluster has no streams and yields to the one from a forced recovery, to which {server} belongs"
            ),
            Verdict::CopyOf(server) | Verdict::AwaitsOriginal(server) => {
                format!("this store is a copy of that of server {server}, which has a better claim to it")
            }
            Verdict::Forked(leader) => format!(
                "this store's history has forked from that of the cluster, which {leader} leads: volumes were restored, \
                 and the cluster continued from them without what this store has"
            ),
            Verdict::Diverged => "this store's cluster metadata differs from that of the other servers".into(),
            Verdict::AwaitsMembers(names, _) if names.is_empty() => {
                "JetStream is waiting for its peers to confirm that its store is current".into()
            }
            Verdict::AwaitsMembers(names, _) => format!(
                "JetStream is waiting for {} to confirm that its store is current",
                names.join(", ")
            ),
            Verdict::AwaitsMajority(names) => format!(
                "this store's history has forked from that of {}, and neither side has a quorum",
                names.join(", ")
            ),
            Verdict::RolledBack(rollback, names) if names.is_empty() => {
                format!("{rollback}; it is waiting for a meta leader")
            }
            Verdict::RolledBack(rollback, names) => format!(
                "{rollback}; it is waiting for {}, which may have newer data",
                names.join(", ")
            ),
            Verdict::AwaitsCluster => "this store is empty, and is waiting to join the existing cluster".into(),
            Verdict::Excluded(exclusion) => exclusion.to_string(),
            Verdict::Suspended(conflict) => conflict.clone(),
            Verdict::CatchingUp(streams, _) => {
                format!("this store was rolled back, and {streams} of its streams have yet to catch up")
            }
            Verdict::Survivor => "this store is the survivor of a forced recovery".into(),
        }
    }

    fn remedy(&self) -> String {
        match self {
            // The reasons of the last two include their remedies.
            Verdict::Serve | Verdict::Excluded(_) | Verdict::Suspended(_) => String::new(),
            Verdict::Incomplete(_) => "Put it back. In a cluster, you can move the whole directory away instead: \
                the server then rejoins and its replicas are rebuilt from its peers"
                .into(),
            Verdict::Duplicate => "Once the other serves its streams with all their messages, restart this server \
                with an empty store and its own server_name"
                .into(),
            Verdict::MarkedDuplicate(mark) => format!(
                "{}. Otherwise stop the other for good, delete {} and restart",
                Verdict::Duplicate.remedy(),
                mark.display()
            ),
            Verdict::Fenced
            | Verdict::Superseded(_)
            | Verdict::CopyOf(_)
            | Verdict::Forked(_)
            | Verdict::Diverged => JOINS_EMPTY.into(),
            Verdict::AwaitsMembers(_, Some(seconds)) => {
                format!("A majority has answered, so it serves after {seconds} s without them")
            }
            Verdict::AwaitsMembers(names, None) | Verdict::RolledBack(_, names) if !names.is_empty() => {
                START_OR_RECOVER.into()
            }
            Verdict::AwaitsMajority(_) => "Start the remaining servers. The side with a quorum continues, and the \
                stores of the other are set aside. Or approve a forced recovery from the store to keep"
                .into(),
            Verdict::AwaitsOriginal(server) => format!(
                "Start the other servers. If this is a restore of that store, give this server the name {server} again"
            ),
            Verdict::CatchingUp(_, names) if !names.is_empty() => format!(
                "Some wait for {}, which may have newer data. Start these servers, or remove those that are lost for good",
                names.join(", ")
            ),
            Verdict::RolledBack(..) => {
                "It continues by itself, unless a majority of the stores is lost. That needs a forced recovery".into()
            }
            Verdict::AwaitsMembers(..)
            | Verdict::AwaitsCluster
            | Verdict::CatchingUp(..)
            | Verdict::Survivor => "It continues by itself".into(),
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.remedy() {
            remedy if remedy.is_empty() => f.write_str(&self.reason()),
            remedy => write!(f, "{}. {remedy}", self.reason()),
        }
    }
}

/// A start fails with the verdict that refuses its store.
impl std::error::Error for Verdict {}

impl fmt::Display for Rollback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rollback::Witnessed(server) => {
                write!(f, "this store was rolled back: {server} has seen it further ahead")
            }
            Rollback::NewVolume => f.write_str("this store may have been restored: it is on another volume"),
            Rollback::Unsynced => f.write_str(
                "this store may have lost writes: it has a sync_interval, and was not stopped in order",
            ),
            Rollback::Unfinished => f.write_str("this store was rolled back, and has not caught up yet"),
        }
    }
}
