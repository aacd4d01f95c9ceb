//! Proves at each interval that the archive belongs to this store, and renews its ownership record.
//!
//! See "Ownership" in `docs/internals/storage.md`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use futures::future::join_all;
use replicas::archive::ownership::Obstacle;
use replicas::archive::record::{Claim, History, Location, Record, approval};
use replicas::archive::{Archive, ArchiveError, Owners};
use replicas::format::json_version;
use replicas::meta::MetaState;
use replicas::peer::rpc;
use replicas::replica::archive::survey;
use storage::format::Format;
use tokio::time::{Instant, sleep};

use super::{Archiver, INTERVAL_MIN, claim, interval};

const FORMAT: Format = Format::new("archive ownership record", 1);
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// For this long after a shortage of space, the record is renewed at the shortest interval. That shortens the wait
/// after a restart, during which the volume fills.
const SHORTAGE_PERIOD: Duration = Duration::from_secs(60);
const NAME_POLL: Duration = Duration::from_millis(100);
/// A record that stays the same for this many of its intervals has no running owner.
const SILENT_INTERVALS: u32 = 3;

type Verdict = Result<(), Obstacle>;

/// The claim after an exchange with the cluster's other servers.
struct Exchange {
    claim: Claim,
    /// Whether a majority of the servers is online, has replied, and has the history on its disks.
    is_connected: bool,
    is_complete: bool,
    is_durable: bool,
    has_owning_peer: bool,
}

pub(super) struct Prover<'a> {
    archiver: &'a Archiver,
    archive: &'a Archive,
    owners: Owners,
    interval: Duration,
    /// The store's claim was made at another location.
    has_moved: bool,
    /// This process has proven its ownership before.
    was_owner: bool,
    /// The record that was read or written last, and since when it has been the same.
    seen: Option<(Option<Bytes>, Instant)>,
    /// Since when the record has been that of another store.
    foreign_since: Option<Instant>,
    /// The record's generations at the last check.
    generations: BTreeSet<u64>,
    /// A check has failed since the last renewal, so a write that some server has given up may still arrive.
    had_outage: bool,
}

impl<'a> Prover<'a> {
    pub(super) fn new(archiver: &'a Archiver, archive: &'a Archive, owners: Owners) -> Self {
        Prover {
            archiver,
            archive,
            owners,
            interval: INTERVAL_MIN,
            has_moved: false,
            was_owner: false,
            seen: None,
            foreign_since: None,
            generations: BTreeSet::new(),
            had_outage: false,
        }
    }

    pub(super) async fn run(mut self) {
        self.has_moved = loop {
            match claim::load(&self.archiver.env, self.archive, self.location()).await {
                Ok(has_moved) => break has_moved,
                Err(error) => {
                    tracing::error!(%error, "cannot read the claim to the archive; will retry")
                }
            }
            sleep(RENEWAL_INTERVAL_MAX).await;
        };
        self.check_name().await;
        loop {
            self.interval = match *self.archiver.last_shortage.lock() {
                Some(at) if at.elapsed() < SHORTAGE_PERIOD => INTERVAL_MIN,
                _ => interval(self.archive).min(RENEWAL_INTERVAL_MAX),
            };
            let mut pause = self.interval;
            match self.check().await {
                Ok(verdict) => {
                    if verdict == Err(Obstacle::Unproven) {
                        pause = INTERVAL_MIN;
                    }
                    self.publish(verdict);
                }
                Err(ArchiveError::NotCurrent) => pause = INTERVAL_MIN,
                Err(error) => {
                    self.had_outage = true;
                    // A running owner may have had the same trouble, so its silence up to now proves nothing.
                    self.seen = self.seen.take().filter(|_| self.was_owner);
                    tracing::warn!(%error, "cannot check the ownership of the archive; will retry");
                }
            }
            sleep(pause).await;
        }
    }

    /// A store from before 0.4.0 records no location, only its server's name. Under another name it may be a copy.
    async fn check_name(&self) {
        let (env, meta) = (&self.archiver.env, &self.archiver.meta);
        let has_name = |state: &MetaState| {
            let facts = state.servers().get(&env.node());
            facts.is_some_and(|it| it.name == env.options.server_name)
        };
        while env.is_clustered() && !meta.read(has_name) {
            sleep(NAME_POLL).await;
        }
        if meta.is_renamed(env.node(), env.options.start_id) {
            let mark = |claim: &mut Claim| claim.is_behind |= claim.accepted.is_none();
            claim::update(env, self.archive, mark).await;
        }
    }

    fn location(&self) -> Location {
        Location {
            directory: self.archiver.env.options.store_dir.display().to_string(),
            cluster: self.archiver.servers.cluster_name(),
            namespace: self.archive.ownership.namespace.clone(),
        }
    }

    fn publish(&self, verdict: Verdict) {
        let ownership = &self.archive.ownership;
        match &verdict {
            _ if verdict.clone().err() == ownership.obstacle() => {}
            Ok(()) => tracing::info!("this store owns the archive"),
            Err(Obstacle::Unproven) => {}
            Err(reason) => {
                tracing::error!(%reason, "archiving is suspended, and segments stay on the disk")
            }
        }
        ownership.set(self.owners.of_record(), verdict);
    }

    async fn check(&mut self) -> Result<Verdict, ArchiveError> {
        let (owner, read_at) = (self.owners.of_record(), Instant::now());
        self.generations = self.archive.record_generations(owner).await?;
        let content = match self.generations.last() {
            Some(&newest) => Some(self.archive.read_record(owner, newest).await?),
            None => None,
        };
        let same = self.seen.take().filter(|(seen, _)| *seen == content);
        let (_, since) = self
            .seen
            .insert(same.unwrap_or((content.clone(), Instant::now())));
        let age = read_at.saturating_duration_since(*since);
        // The peers come second, so that they know the renewal that was read.
        let peers = self.exchange(|_| {}).await?;
        let Some(content) = content else {
            return match peers.claim.accepted == Some(owner) {
                true => {
                    let obstacle = self.missing(&peers).await?;
                    self.unless_approved(obstacle, None, &peers).await
                }
                false => self.acquire(None, &peers).await,
            };
        };
        FORMAT
            .check(json_version(&content))
            .map_err(std::io::Error::from)?;
        // A corrupt record counts as that of another store.
        let record = serde_json::from_slice::<Record>(&content).ok();
        let interval = record.as_ref().map_or(self.interval, |it| it.interval);
        let silence = SILENT_INTERVALS * interval.min(RENEWAL_INTERVAL_MAX);

        if let Some(record) = record.as_ref().filter(|it| self.is_own(it, &peers)) {
            self.foreign_since = None;
            if self.was_owner {
                self.accept(record.takeovers).await?;
                if age >= interval.min(self.interval) && peers.is_connected {
                    self.renew(record.takeovers, Some(record.history.clone()))
                        .await?;
                }
                return Ok(Ok(()));
            }
            // A fresh copy knows the record too, until the original renews it.
            return match peers.has_owning_peer || age >= silence {
                true => self.acquire(Some(record), &peers).await,
                false => Ok(Err(Obstacle::Unproven)),
            };
        }
        if record
            .as_ref()
            .is_some_and(|it| self.is_of_own_copy(it, &peers))
        {
            tracing::warn!("a copy of this store has claimed the archive; taking it back");
            return self.renew(peers.claim.takeovers, None).await.map(Ok);
        }
        let foreign_for = self.foreign_since.get_or_insert(read_at).elapsed();
        if age >= silence {
            let approval = approval("takeover", &&content[..]);
            self.unless_approved(Obstacle::Behind { approval }, record.as_ref(), &peers)
                .await
        } else if peers.is_connected && foreign_for >= silence + age {
            Ok(Err(Obstacle::InUse))
        } else {
            Ok(Err(Obstacle::Unproven))
        }
    }

    fn is_own(&self, record: &Record, peers: &Exchange) -> bool {
        match record.history.is_empty() {
            true => !self.has_moved || peers.has_owning_peer,
            false => peers.claim.history.includes(&record.history),
        }
    }

    /// Whether a foreign record continues the history of this very process, without an approval. Its writer must then
    /// have started from a copy, while this store could not renew the record.
    fn is_of_own_copy(&self, record: &Record, peers: &Exchange) -> bool {
        self.was_owner
            && peers.is_complete
            && record.takeovers == peers.claim.takeovers
            && record.history.has_start(self.archiver.env.options.start_id)
    }

    /// All servers of a cluster report the same value, which holds until the archive is back or taken over.
    async fn missing(&self, peers: &Exchange) -> Result<Obstacle, ArchiveError> {
        let (takeovers, recoveries) = (peers.claim.takeovers, peers.claim.recoveries);
        self.update(|claim| claim.missing_at = Some(recoveries))
            .await?;
        let approval = approval("reset", &(self.owners.of_record(), takeovers, recoveries));
        Ok(Obstacle::Missing { approval })
    }

    /// Becomes the owner of an archive that has this store's record or has never had one, if its objects fit the store.
    async fn acquire(
        &mut self,
        record: Option<&Record>,
        peers: &Exchange,
    ) -> Result<Verdict, ArchiveError> {
        if !peers.is_connected {
            return Ok(Err(Obstacle::Unproven));
        }
        let takeovers = record.map_or(peers.claim.takeovers, |it| it.takeovers);
        let is_approved_at_peer = takeovers > peers.claim.takeovers;
        if !is_approved_at_peer && let Some(obstacle) = self.survey(peers).await? {
            return self.unless_approved(obstacle, record, peers).await;
        }
        if record.is_some() && peers.has_owning_peer {
            return self.accept(takeovers).await.map(Ok);
        }
        let previous = record.map(|it| it.history.clone()).unwrap_or_default();
        self.renew(takeovers, Some(previous)).await.map(Ok)
    }

    async fn survey(&self, peers: &Exchange) -> Result<Option<Obstacle>, ArchiveError> {
        let (archive, registry) = (self.archive, &self.archiver.registry);
        let replicas = Vec::from_iter(registry.all().iter().map(|it| Arc::clone(&it.replica)));
        if survey::lacks_objects(archive, &replicas).await? {
            return Ok(Some(self.missing(peers).await?));
        }
        // Before the first record, the original may run a release that keeps none.
        let owner = self.owners.of_record();
        if peers.claim.accepted != Some(owner)
            && (peers.claim.is_behind || self.is_behind(peers).await?)
        {
            self.update(|claim| claim.is_behind = true).await?;
            let approval = approval("takeover", &(owner, peers.claim.takeovers));
            return Ok(Some(Obstacle::Behind { approval }));
        }
        Ok(None)
    }

    async fn is_behind(&self, peers: &Exchange) -> Result<bool, ArchiveError> {
        for owner in self.owners.iter() {
            for folder in self.archive.folders_of(owner).await? {
                let local = self.archiver.registry.of_group(folder.group);
                let Some(local) = local.filter(|_| folder.is_shared) else {
                    continue;
                };
                match survey::is_behind(self.archive, &local.replica, owner).await {
                    Ok(false) => {}
                    Err(ArchiveError::NotCurrent) if peers.has_owning_peer => {}
                    outcome => return outcome,
                }
            }
        }
        Ok(false)
    }

    async fn unless_approved(
        &mut self,
        obstacle: Obstacle,
        record: Option<&Record>,
        peers: &Exchange,
    ) -> Result<Verdict, ArchiveError> {
        match &obstacle {
            _ if !peers.is_connected => Ok(Err(Obstacle::Unproven)),
            Obstacle::Behind { approval } | Obstacle::Missing { approval }
                if self.archive.ownership.is_approved(approval) =>
            {
                tracing::warn!(approval, "taking over the archive, as approved");
                let takeovers = record
                    .map_or(0, |it| it.takeovers)
                    .max(peers.claim.takeovers);
                self.renew(takeovers.saturating_add(1), None).await.map(Ok)
            }
            _ => Ok(Err(obstacle)),
        }
    }

    /// Writes the record. Unless a majority has stored the renewal, it keeps its `previous` history, so that full disks
    /// and older releases neither stop the archive nor leave a record that no store knows.
    async fn renew(
        &mut self,
        takeovers: u64,
        previous: Option<History>,
    ) -> Result<(), ArchiveError> {
        let (env, mut renewed) = (&self.archiver.env, History::default());
        let exchange = self.exchange(|claim| {
            claim.history.renew(env.options.start_id);
            renewed = claim.history.clone();
        });
        let is_durable = exchange.await?.is_durable;
        // A late write, from before an outage or from the former owner, must not replace this one.
        let step = u64::from(self.had_outage || previous.is_none());
        let generation = self
            .generations
            .last()
            .map_or(0, |it| it.saturating_add(step));
        let record = Record {
            history: previous.filter(|_| !is_durable).unwrap_or(renewed),
            takeovers,
            interval: self.interval,
            nonce: env.random.draw(),
        };
        let content = Bytes::from(serde_json::to_vec(&record).map_err(std::io::Error::from)?);
        let owner = self.owners.of_record();
        self.archive
            .write_record(owner, generation, content.clone())
            .await?;
        (self.seen, self.had_outage) = (Some((Some(content), Instant::now())), false);
        self.accept(takeovers).await?;
        if let Some(&oldest) = self.generations.first().filter(|it| **it < generation)
            && let Err(error) = self.archive.delete_record(owner, oldest).await
        {
            tracing::warn!(%error, "cannot delete a former ownership record; will retry");
        }
        Ok(())
    }

    async fn accept(&mut self, takeovers: u64) -> Result<(), ArchiveError> {
        self.update(|claim| {
            (claim.location, claim.is_behind) = (self.location(), false);
            claim.accepted = Some(self.owners.of_record());
            // After a takeover, the approval must still work for peers that have an archive of their own.
            if let Some(at) = claim
                .missing_at
                .take()
                .filter(|_| takeovers <= claim.takeovers)
            {
                claim.recoveries = claim.recoveries.max(at + 1);
            }
            claim.takeovers = claim.takeovers.max(takeovers);
        })
        .await?;
        (self.was_owner, self.has_moved) = (true, false);
        // The proof holds even if the renewal fails, so that a full bucket can be emptied.
        self.publish(Ok(()));
        Ok(())
    }

    async fn update(&self, change: impl FnOnce(&mut Claim)) -> Result<(Claim, bool), ArchiveError> {
        let updated = claim::update(&self.archiver.env, self.archive, change);
        updated.await.ok_or(ArchiveError::NotOwner)
    }

    /// Changes the claim, sends its history to the other servers, and learns theirs.
    async fn exchange(&self, change: impl FnOnce(&mut Claim)) -> Result<Exchange, ArchiveError> {
        let env = &self.archiver.env;
        let (Claim { history, .. }, is_durable) = self.update(change).await?;
        let mut others = Vec::<NodeId>::new();
        if env.is_clustered() {
            let group = self.archiver.meta.group().ok_or(ArchiveError::NotCurrent)?;
            others.extend(group.members().voters);
            if others.is_empty() {
                return Err(ArchiveError::NotCurrent);
            }
        }
        let voters = others.len();
        let is_voter = !env.is_clustered() || others.contains(&env.node());
        let is_majority =
            |peers: usize, here: bool| 2 * (peers + usize::from(here && is_voter)) > voters;
        others.retain(|node| *node != env.node() && env.peers.is_online(*node));

        let request = rpc::ArchiveClaim { history };
        let calls = others
            .iter()
            .map(|node| rpc::call(&*env.peers, *node, &request, claim::EXCHANGE_TIMEOUT));
        let replies = Vec::from_iter(join_all(calls).await.into_iter().flatten().flatten());
        let learn = |claim: &mut Claim| {
            for reply in &replies {
                claim.history.merge(&reply.history);
                claim.recoveries = claim.recoveries.max(reply.recoveries);
            }
        };
        let (claim, _) = self.update(learn).await?;
        Ok(Exchange {
            claim,
            is_connected: is_majority(others.len(), true),
            is_complete: is_majority(replies.len(), true),
            is_durable: is_majority(
                replies.iter().filter(|it| it.is_durable).count(),
                is_durable,
            ),
            has_owning_peer: replies.iter().any(|it| it.is_owner),
        })
    }
}
