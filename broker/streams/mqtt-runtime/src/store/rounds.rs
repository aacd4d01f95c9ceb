//! The task that owns a session store and computes its rounds. It reads the stream, but does not change it.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mqtt::limits::Stats;
use mqtt::store::{Input, Round, Store, Survey, TICK_MS};
use replicas::blocking;
use replicas::env::Env;
use replicas::replica::Replica;
use replicas::tasks::Tasks;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, Sleep, sleep_until};

use super::failure::Failure;
use super::inbox::Inbox;
use super::log::StreamLog;
use super::registry::DeletionRequest;
use super::resources::{self, now_ms};

const TICK: Duration = Duration::from_millis(TICK_MS);
/// The longest that a round with nothing but acknowledgements waits for other input to share its commit with.
const MAX_WAIT: Duration = Duration::from_millis(5);

/// A part of a client ID, and where to send the survey of the sessions that match it.
pub(super) type SurveyRequest = (String, oneshot::Sender<Survey>);

pub(super) struct Requests {
    pub surveys: mpsc::Receiver<SurveyRequest>,
    pub deletions: mpsc::Receiver<DeletionRequest>,
}

/// A round to commit and send.
pub(super) struct Computed {
    pub round: Round,
    pub stats: Stats,
    /// Where to send whether a deleted session existed, once the round is committed.
    pub deletion: Option<(oneshot::Sender<bool>, bool)>,
    /// Receives the congested edges once the round is sent. Until then, the next round keeps collecting inputs.
    pub sent: oneshot::Sender<Vec<u64>>,
}

pub(super) struct Rounds {
    env: Arc<Env>,
    replica: Arc<Replica>,
    store: Store,
    log: StreamLog,
    inbox: Arc<Inbox>,
    inputs: VecDeque<Input>,
    requests: Requests,
    /// For the next round.
    deletion: Option<DeletionRequest>,
    next_tick: Instant,
    /// Ends a round's wait. Rounds share it until it expires, because setting a timer can wake another thread.
    wait: Pin<Box<Sleep>>,
}

impl Rounds {
    pub(super) async fn open(
        env: &Arc<Env>,
        replica: &Arc<Replica>,
        id: u64,
        inbox: Arc<Inbox>,
        requests: Requests,
    ) -> Result<Rounds, Failure> {
        let log = StreamLog::new(replica);
        let limits = resources::limits(env, replica);
        let now_ms = now_ms(replica);
        let open = move || (Store::open(id, &log, limits, now_ms), log);
        let (store, log) = blocking::spawn(open).await;
        log.check()?;
        Ok(Rounds {
            env: env.clone(),
            replica: replica.clone(),
            store: store.map_err(Failure::Open)?,
            log,
            inbox,
            inputs: VecDeque::new(),
            requests,
            deletion: None,
            next_tick: Instant::now() + TICK,
            wait: Box::pin(sleep_until(Instant::now())),
        })
    }

    /// The task ends when the receiver is dropped, or after it has sent a failure.
    pub(super) fn spawn(self, tasks: &Tasks) -> mpsc::Receiver<Result<Computed, Failure>> {
        let (sender, receiver) = mpsc::channel(1);
        tasks.spawn_as("mqtt_store", async move {
            let Err(failure) = tokio::select! {
                biased;
                () = sender.closed() => return,
                failed = self.run(&sender) => failed,
            };
            sender.send(Err(failure)).await.ok();
        });
        receiver
    }

    async fn run(
        mut self,
        rounds: &mpsc::Sender<Result<Computed, Failure>>,
    ) -> Result<Infallible, Failure> {
        loop {
            self.update_store();
            self.collect().await;
            let (sent, congested) = oneshot::channel();
            let computed = self.finish(sent)?;
            let waits_for_commit = !computed.round.commit.changes.is_empty();
            (rounds.send(Ok(computed)).await).map_err(|_| Failure::Ended)?;
            // Wait for work before waiting for the commit, so that the commit does not wake an idle store.
            self.until_work().await;
            let congested = tokio::select! {
                biased;
                congested = congested => congested.map_err(|_| Failure::Ended)?,
                never = self.prepare() => match never {},
            };
            congested.into_iter().for_each(|edge| self.store.hold(edge));
            if !waits_for_commit {
                task_cpu::yield_now().await;
            }
        }
    }

    async fn until_work(&mut self) {
        // A busy store handles one request of each kind in a round.
        if let Ok(request) = self.requests.surveys.try_recv() {
            self.begin_survey(request);
        }
        self.deletion = self.requests.deletions.try_recv().ok();
        while self.inputs.is_empty() && self.deletion.is_none() && !self.store.has_work() {
            let is_dormant = self.store.is_dormant();
            tokio::select! {
                biased;
                () = self.inbox.filled() => return,
                () = sleep_until(self.next_tick), if !is_dormant => return,
                Some(request) = self.requests.surveys.recv() => self.begin_survey(request),
                Some(request) = self.requests.deletions.recv() => self.deletion = Some(request),
            }
        }
    }

    fn begin_survey(&self, (filter, reply): SurveyRequest) {
        reply.send(self.store.survey(&filter)).ok();
    }

    /// Computes the next round while the last one is committed and sent.
    async fn prepare(&mut self) -> Infallible {
        while !self.store.is_round_full() {
            if self.inputs.is_empty() {
                self.inbox.filled().await;
            }
            // Yield, because the tasks that commit the round may be queued behind this one.
            task_cpu::yield_now().await;
            self.apply_inputs();
            if !self.inputs.is_empty() {
                break;
            }
        }
        std::future::pending().await
    }

    /// Tells the store of a due tick and of its limits. The last round must have been applied.
    fn update_store(&mut self) {
        if Instant::now() >= self.next_tick {
            self.next_tick = Instant::now() + TICK;
            self.store.tick();
        }
        let limits = resources::limits(&self.env, &self.replica);
        let available = resources::available(&self.env, &self.replica, &limits);
        self.store.set_limits(limits, available);
    }

    /// Adds input to the round until it may wait no longer.
    async fn collect(&mut self) {
        self.apply_inputs();
        if self.deletion.is_some() || !self.store.may_wait() {
            return;
        }
        let now = Instant::now();
        if self.wait.deadline() <= now {
            self.wait.as_mut().reset(now + MAX_WAIT);
        }
        while self.store.may_wait() {
            tokio::select! {
                biased;
                () = self.wait.as_mut() => return,
                () = self.inbox.filled() => {}
            }
            self.apply_inputs();
        }
    }

    /// Ends the round. The last one must have been applied.
    fn finish(&mut self, sent: oneshot::Sender<Vec<u64>>) -> Result<Computed, Failure> {
        let deletion = (self.deletion.take())
            .map(|(client_id, reply)| (reply, self.store.delete(&self.log, &client_id)));
        let round = (self.store).run(&self.log, &mut self.inputs, now_ms(&self.replica));
        // This comes first, because a failed read can look like a violation.
        self.log.check()?;
        if let Some(cause) = round.violation {
            return Err(Failure::Open(cause));
        }
        let stats = self.store.stats();
        self.replica.charge_session_store(stats.state_bytes);
        Ok(Computed {
            round,
            stats,
            deletion,
            sent,
        })
    }

    fn apply_inputs(&mut self) {
        if self.inputs.is_empty() {
            self.store.count_refused(self.inbox.take(&mut self.inputs));
        }
        (self.store).prepare(&self.log, &mut self.inputs, now_ms(&self.replica));
    }
}
