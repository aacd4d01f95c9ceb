//! Reserves stream names and subjects in a majority of the clusters, before the meta leader uses them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use jetstream::StreamConfig;
use replicas::meta::directory::{DirectoryChange, overlap};

use super::Federation;
use super::rules::{self, Claim, Refusal, Verdict};

/// How often to check whether the change that used a claim has been applied.
const SETTLE_POLL: Duration = Duration::from_millis(10);

/// This server's own claims that are not settled.
#[derive(Default)]
pub(super) struct Pending {
    pub(super) claims: BTreeMap<u64, Claim>,
    /// Incremented whenever the claims change.
    pub(super) version: u64,
}

/// Keeps a claim in this cluster's listing. Once it is dropped, the other clusters free the claimed name and subjects
/// unless a stream uses them.
pub struct Reservation {
    federation: Arc<Federation>,
    id: u64,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut pending = self.federation.claims.lock();
        pending.claims.remove(&self.id);
        pending.version += 1;
    }
}

impl Reservation {
    /// Ends the claim once the proposals for its stream are applied or lost.
    pub fn settle(self) {
        let pending = self.federation.claims.lock();
        let Some(key) = pending.claims.get(&self.id).map(Claim::key) else {
            return;
        };
        drop(pending);
        self.federation.tasks.clone().spawn(async move {
            while self.federation.meta.plan().is_underway(&key) {
                tokio::time::sleep(SETTLE_POLL).await;
            }
            drop(self);
        });
    }
}

impl Federation {
    /// Syncs with the clusters whose directory entries conflict with a claim, because those entries may be stale.
    pub async fn refresh_rivals(&self, claim: &Claim) {
        let objections = self.directory(|directory| claim.objections(directory, ""));
        let rivals = objections.iter().filter_map(|verdict| match verdict {
            Verdict::Taken(rival) | Verdict::Contended(rival) => Some(self.sync(rival)),
            Verdict::Granted => None,
        });
        join_all(rivals).await;
    }

    /// On the meta leader: sends a claim to every reachable cluster, not just a majority, so that all of them can find
    /// the stream as soon as it exists.
    pub async fn claim(self: &Arc<Self>, claim: &Claim) -> Result<Reservation, Refusal> {
        let elected = self.meta.leader_since();
        let reservation = self.reserve(claim).await?;
        let ask = async |(member, votes): (String, bool)| match self.is_reachable(&member) {
            true => (votes, self.call(&member, claim.clone()).await),
            false => (votes, None),
        };
        let verdicts = join_all(self.votes_by_member().into_iter().map(ask)).await;
        rules::tally(self.votes(), &verdicts)?;
        // The leadership must have lasted throughout. Another leader's listing lacks this claim, so other clusters may
        // have freed it.
        match self.meta.is_leader() && self.meta.leader_since() == elected {
            true => Ok(reservation),
            false => Err(Refusal::Deposed),
        }
    }

    /// Grants a claim in this cluster itself.
    async fn reserve(self: &Arc<Self>, claim: &Claim) -> Result<Reservation, Refusal> {
        let _deciding = self.deciding.lock().await;
        let objections = self.directory(|directory| claim.objections(directory, ""));
        if let Some(Verdict::Taken(rival) | Verdict::Contended(rival)) = objections.first() {
            return Err(Refusal::Rival(rival.clone()));
        }
        let mut pending = self.claims.lock();
        pending.version += 1;
        let id = pending.version;
        pending.claims.insert(id, claim.clone());
        let federation = self.clone();
        Ok(Reservation { federation, id })
    }

    /// On the meta leader: decides another cluster's claim. A grant is made durable before it is returned.
    pub(crate) async fn grant(
        &self,
        claimant: &str,
        votes: bool,
        claim: &Claim,
    ) -> Option<Verdict> {
        let _deciding = self.deciding.lock().await;
        // Check the pending claims before the streams. A claim ends only after its stream is in the meta state, so one
        // of the two checks sees it.
        let is_contended = {
            let pending = self.claims.lock();
            pending.claims.values().any(|own| own.contends_with(claim))
        };
        if self.has_rival_stream(claim) {
            return Some(Verdict::Taken(self.name()));
        }
        let objections = self.directory(|directory| claim.objections(directory, claimant));
        if let Some(objection) = objections.into_iter().next() {
            return Some(objection);
        }
        if is_contended {
            return Some(Verdict::Contended(self.name()));
        }
        let entry = self.directory(|directory| {
            let member = directory.members().get(claimant);
            let streams = member.and_then(|member| member.streams.get(&claim.account));
            claim.granted(streams.and_then(|streams| streams.get(&claim.name)))
        });
        self.sync_state(claimant).granted.lock().insert(claim.key());
        let change = DirectoryChange::Put {
            cluster: claimant.to_owned(),
            votes,
            entries: vec![(claim.account.clone(), claim.name.clone(), Some(entry))],
        };
        self.record(change).await.then_some(Verdict::Granted)
    }

    fn has_rival_stream(&self, claim: &Claim) -> bool {
        let claimed = StreamConfig {
            name: claim.name.clone(),
            subjects: claim.subjects.clone(),
            ..StreamConfig::default()
        };
        let plan = self.meta.plan();
        let names = plan.takers(&claim.account, &claimed).into_iter();
        let names = names.chain([claimed.name.clone()]);
        let mut streams = names.filter_map(|name| plan.stream(&claim.account, &name));
        streams.any(|stream| {
            let config = &stream.config;
            !claim.is_for(&config.name, stream.created_ns)
                && (config.name == claim.name || overlap(&config.subjects, &claim.subjects))
        })
    }
}
