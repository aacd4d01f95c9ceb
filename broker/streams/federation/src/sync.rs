//! Keeps the directory equal to the other clusters' listings. Each meta leader pulls what differs.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use parking_lot::Mutex;
use replicas::meta::StreamKey;
use replicas::meta::directory::{DirectoryChange, Listing};
use tokio::time::Instant;

use super::wire::{Heartbeat, Pull};
use super::{CALL_TIMEOUT, Federation, rules};
use crate::rules::Difference;

/// The syncs with one cluster. They run one at a time, so that no older answer replaces a newer one.
#[derive(Default)]
pub(super) struct State {
    /// The start time of the last successful sync.
    last: tokio::sync::Mutex<Option<Instant>>,
    /// The claims granted since the cluster was last asked.
    pub(super) granted: Mutex<BTreeSet<StreamKey>>,
    /// The digest of the cluster's entries in the directory, with the applied index at which it was computed.
    digest: Mutex<Option<(u64, u64)>>,
}

pub(super) struct Cached {
    /// The applied index and the version of the claims.
    version: (u64, u64),
    listing: Arc<Listing>,
    digest: Option<u64>,
}

impl Federation {
    pub(super) fn sync_state(&self, cluster: &str) -> Arc<State> {
        let mut peers = self.peers.lock();
        peers.entry(cluster.to_owned()).or_default().sync.clone()
    }

    /// This cluster's own listing.
    pub(crate) fn listing(&self) -> Arc<Listing> {
        let (meta, mut cached) = (&self.meta, self.listing.lock());
        // Hold the lock throughout. A claim that ended in between would be missing from both the streams and the claims.
        let pending = self.claims.lock();
        let version = (meta.applied_index(), pending.version);
        if let Some(cached) = cached.as_ref().filter(|cached| cached.version == version) {
            return cached.listing.clone();
        }
        let domain = &self.env.options.domain;
        let listing = meta.read(|meta| rules::listing(meta, domain, pending.claims.values()));
        let listing = Arc::new(listing);
        *cached = Some(Cached {
            version,
            listing: listing.clone(),
            digest: None,
        });
        listing
    }

    /// The digest of this cluster's own listing.
    pub(crate) fn digest(&self) -> u64 {
        let listing = self.listing();
        match &mut *self.listing.lock() {
            Some(cached) => *cached
                .digest
                .get_or_insert_with(|| rules::digest(&cached.listing)),
            None => rules::digest(&listing),
        }
    }

    /// The digest of a member's entries in the directory.
    fn known_digest(&self, member: &str) -> Option<u64> {
        let (state, applied) = (self.sync_state(member), self.meta.applied_index());
        let mut cached = state.digest.lock();
        if cached.is_none_or(|(at, _)| at != applied) {
            *cached = self
                .directory(|it| Some((applied, rules::digest(&it.members().get(member)?.streams))));
        }
        cached.map(|(_, digest)| digest)
    }

    /// Whether the sender's entries are out of date here, and no sync is running.
    pub(crate) fn needs_sync(&self, heartbeat: &Heartbeat) -> bool {
        let votes = self.directory(|it| Some(it.members().get(&heartbeat.cluster)?.votes));
        let known = votes.and_then(|votes| Some((votes, self.known_digest(&heartbeat.cluster)?)));
        known != Some((heartbeat.votes, heartbeat.digest))
            && self.sync_state(&heartbeat.cluster).last.try_lock().is_ok()
    }

    /// On the meta leader: updates a cluster's entries to a state no older than the start of this call. Returns false
    /// on failure.
    pub async fn sync(&self, cluster: &str) -> bool {
        if !self.is_reachable(cluster) {
            return false;
        }
        let (asked, state) = (Instant::now(), self.sync_state(cluster));
        let Ok(mut last) = tokio::time::timeout(CALL_TIMEOUT, state.last.lock()).await else {
            return false;
        };
        if last.is_some_and(|begun| begun > asked) {
            return true;
        }
        // This caller has already waited for an attempt that failed, so the client is not kept waiting
        // for another.
        if asked.elapsed() > CALL_TIMEOUT / 2 {
            return false;
        }
        let begun = Instant::now();
        for _ in 0..=u8::MAX {
            match self.pull(cluster, &state).await {
                Some(true) => {}
                Some(false) => return *last.insert(begun) == begun,
                None => break,
            }
        }
        false
    }

    /// Syncs with all members. Returns true if each one was reached.
    pub async fn sync_all(&self) -> bool {
        let members = self.members();
        let synced = join_all(members.iter().map(|member| self.sync(member))).await;
        !synced.contains(&false)
    }

    /// Syncs with the members whose last heartbeat announced a listing that differs from the directory.
    pub async fn sync_outdated(&self) {
        let mut members = self.reachable_members();
        members.retain(|member| {
            let announced = self.peers.lock().get(member).and_then(|peer| peer.digest);
            self.known_digest(member) != announced
        });
        join_all(members.iter().map(|member| self.sync(member))).await;
    }

    /// Pulls one set of differences from a cluster. Returns whether more remain.
    async fn pull(&self, cluster: &str, state: &State) -> Option<bool> {
        let elected = self.meta.leader_since();
        state.granted.lock().clear();
        let digests = self.directory(|directory| {
            let member = directory.members().get(cluster);
            member.map(|member| rules::digests(&member.streams))
        });
        let call = Pull(digests.unwrap_or_default());
        let difference: Difference = self.call(cluster, call).await?;
        let _deciding = self.deciding.lock().await;
        // Discard the result after a leader change, because another leader's grants are not in `granted`.
        if self.meta.leader_since() != elected {
            return None;
        }
        let (votes, entries) = self.directory(|directory| {
            let (member, nothing) = (directory.members().get(cluster), Listing::new());
            let known = member.map_or(&nothing, |member| &member.streams);
            let entries = rules::changes(known, &difference, &state.granted.lock());
            (member.map(|member| member.votes), entries)
        });
        if votes != Some(difference.votes) || !entries.is_empty() {
            let change = DirectoryChange::Put {
                cluster: cluster.to_owned(),
                votes: difference.votes,
                entries,
            };
            self.record(change).await.then_some(())?;
        }
        if votes.is_none() {
            tracing::info!(cluster, "cluster joined the JetStream super-cluster");
        }
        Some(difference.has_more)
    }
}
