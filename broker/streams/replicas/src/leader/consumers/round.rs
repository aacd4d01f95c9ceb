//! Runs the consumers that have something to do, on several workers if there is enough work.
//!
//! A round divides the ready consumers into jobs. The jobs first select and read their messages under the stream's
//! lock, and then encode and send them without the lock. All jobs finish within the round, so each consumer's messages
//! stay in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use consensus::Lease;
use jetstream::StreamMachine;
use jetstream::consumer::Action;
use jetstream::consumer::delivery::{MAX_RUN_MESSAGES, Step};
use jetstream::consumer::source::Gaps;
use messages::Error;

use super::{Consumer, Consumers, Rest};
use crate::blocking::parallel;
use crate::bus::Outgoing;
use crate::replica::Replica;

/// Pause before a message that could not be read is tried again, in nanoseconds.
const READ_RETRY_NS: i64 = 100_000_000;
const JOBS_MAX: usize = 16;
/// Up to this many ready consumers always stay on the leader's task.
const FEW_CONSUMERS: usize = 4;
/// The minimum work that justifies waking another worker, in units of a small message.
const JOB_COST: usize = 512;
/// The archive reads ahead for a consumer each time that its runs have cost this much.
const READ_AHEAD_COST: usize = 4096;
/// The fixed cost of one consumer's run, and the number of bytes that cost as much as one small message.
const RUN_COST: usize = 4;
const BYTES_PER_COST: usize = 512;
/// No further consumer runs once its job, or the whole round, has read this many bytes. The limits are needed because
/// congestion shows only after the messages are sent.
const JOB_BYTES_MAX: usize = 256 << 10;
const ROUND_BYTES_MAX: usize = 2 << 20;

/// What the jobs of a round share.
struct Round {
    replica: Arc<Replica>,
    account: String,
    lease: Lease,
    now_ns: i64,
    bytes: AtomicUsize,
}

#[derive(Default)]
struct Job {
    runs: Vec<Run>,
    /// Messages that reached no subscriber.
    missed: Vec<Outgoing>,
    confirmations: Vec<Outgoing>,
}

/// One consumer's run. The consumer is removed from the registry for the duration of the round.
struct Run {
    id: u32,
    entry: Box<(String, Consumer)>,
    gaps: Gaps,
    actions: Vec<Action>,
    /// `None` if the consumer did not get to run in this round.
    outcome: Option<Result<Step, Error>>,
}

impl Consumers {
    /// Runs the deliveries that have something to do. The caller sends what is left in `out`.
    pub(crate) fn run(&mut self, replica: &Arc<Replica>, out: &mut Vec<Outgoing>) -> Rest {
        if self.is_suspended() {
            return Rest::Suspended;
        }
        if self.all.is_empty() {
            self.finish_loads();
            return Rest::Nothing;
        }
        let now_ns = replica.now_ns();
        self.check_time(replica, now_ns);
        self.finish_loads();
        if self.ready.order.is_empty() {
            return Rest::Nothing;
        }
        self.update_ack_form(replica);
        let mut caused = Vec::new();
        let read = replica.read(|machine| {
            // Check the lease under the stream's lock. A leadership transfer ends the lease early, and this server must
            // not deliver the successor's messages to a mirror.
            let lease = Some(replica.lease()).filter(Lease::holds)?;
            let round = Arc::new(Round {
                replica: replica.clone(),
                account: self.account.clone(),
                lease,
                now_ns,
                bytes: AtomicUsize::new(0),
            });
            self.drain(machine, &mut caused);
            let shared = round.clone();
            let jobs = parallel::map(self.plan(replica, machine), move |job| shared.read(job));
            Some((round, jobs))
        });
        let Some((round, mut jobs)) = read else {
            return Rest::Unconfirmed;
        };
        if let [only] = &mut jobs[..] {
            only.encode(replica, out);
        } else {
            // Replies to this round's requests go first.
            replica.env.bus.publish(&self.account, &std::mem::take(out));
            jobs = parallel::map(jobs, move |job| round.send(job));
        }
        // Consumers that did not get to run return to the front of the queue in order, so that none starves.
        let runs = jobs.iter().flat_map(|job| &job.runs);
        for run in runs.rev().filter(|run| run.outcome.is_none()) {
            self.ready.push_front(run.id);
        }
        let mut missed = Vec::new();
        for mut job in jobs {
            self.confirmations.append(&mut job.confirmations);
            missed.append(&mut job.missed);
            for run in job.runs {
                self.finish(replica, run, now_ns, out);
            }
        }
        // These steps need all consumers to be back in the registry.
        for (id, actions) in caused {
            self.perform(replica, id, actions, out);
        }
        for message in &missed {
            self.undelivered(replica, message);
        }
        match self.ready.order.is_empty() && !self.loads.can_resume() {
            true => Rest::Nothing,
            false => Rest::More,
        }
    }

    /// Divides the first ready consumers into jobs, by what their last runs cost.
    fn plan(&mut self, replica: &Replica, machine: &StreamMachine) -> Vec<Job> {
        let jobs_max = self.jobs_max(machine);
        let (mut jobs, mut job, mut cost) = (Vec::new(), Job::default(), 0);
        while jobs.len() < jobs_max
            && let Some(id) = self.ready.pop()
        {
            if self
                .all
                .get(id)
                .is_some_and(|(name, _)| !self.held.contains(name))
                && let Some(mut entry) = self.all.lend(id)
            {
                cost += RUN_COST + entry.1.last_cost;
                job.runs.push(Run {
                    id,
                    gaps: entry.1.catch_up(&mut self.feed, replica, machine),
                    entry,
                    actions: Vec::new(),
                    outcome: None,
                });
            }
            if cost >= JOB_COST {
                jobs.push(std::mem::take(&mut job));
                cost = 0;
            }
        }
        match jobs.last_mut() {
            Some(last) if cost < JOB_COST / 2 => last.runs.append(&mut job.runs),
            _ => jobs.push(job),
        }
        jobs
    }

    fn jobs_max(&self, machine: &StreamMachine) -> usize {
        if self.ready.order.len() <= FEW_CONSUMERS {
            return 1;
        }
        // Each job may exceed the round's byte limit by one message, so use fewer jobs if messages are large.
        let state = machine.store().state();
        let by_size = ROUND_BYTES_MAX as u64 * state.messages / state.bytes.max(1);
        // Allow two jobs even with one worker, so that the simulation covers parallel rounds.
        (by_size as usize).clamp(1, parallel::workers().clamp(2, JOBS_MAX))
    }

    /// Returns a consumer to the registry, and schedules its next run.
    fn finish(
        &mut self,
        replica: &Arc<Replica>,
        mut run: Run,
        now_ns: i64,
        out: &mut Vec<Outgoing>,
    ) {
        let (id, consumer) = (run.id, &mut run.entry.1);
        consumer.report(&mut self.feed);
        self.touched.push(id);
        let mut due_ns = consumer.next_deadline(now_ns);
        let inactivity_check_ns = consumer.earlier_inactivity_check(now_ns);
        let old_ns = consumer.deadline_ns;
        let keeps_load = match run.outcome {
            None => true,
            Some(Ok(Step::More)) => !self.loads.is_contended(),
            Some(_) => false,
        };
        consumer.cost_since_read_ahead += consumer.last_cost;
        if consumer.cost_since_read_ahead >= READ_AHEAD_COST {
            consumer.cost_since_read_ahead = 0;
            let seq = consumer.delivery.state().delivered().stream_seq;
            crate::replica::archive::read_ahead(replica, seq);
        }
        let had_turn = consumer.load.take_if(|_| !keeps_load).is_some();
        let awaits_read = matches!(run.outcome, None | Some(Err(Error::Cold(_))));
        match run.outcome {
            Some(Ok(Step::More)) => self.ready.push(id),
            Some(Ok(Step::Idle)) | None => {}
            Some(Err(Error::Cold(read))) => self.begin_load(replica, id, *read, had_turn),
            Some(Err(error)) => {
                match error {
                    Error::Archived { seq } => {
                        self.loads.archived.push(id);
                        crate::replica::archive::request(replica, seq);
                    }
                    _ => crate::replica::repair::repair_if_corrupt(replica, &error),
                }
                due_ns = Some(now_ns + READ_RETRY_NS);
            }
        }
        if due_ns != old_ns {
            consumer.deadline_ns = due_ns;
            if let Some(old_ns) = old_ns {
                self.deadlines.remove(&(old_ns, id));
            }
            self.deadlines.extend(due_ns.map(|due_ns| (due_ns, id)));
        }
        self.reports
            .after_run(&run.entry.0, &mut consumer.delivery, awaits_read);
        self.all.restore(id, run.entry);
        self.announce_resume(replica, id, now_ns, out);
        if let Some(due_ns) = inactivity_check_ns {
            self.schedule_inactivity_check(id, due_ns);
        }
    }
}

impl Round {
    /// Reads the messages of a job's consumers. The leader's task holds the stream's lock meanwhile.
    fn read(&self, mut job: Job) -> Job {
        let mut job_bytes = 0;
        for run in &mut job.runs {
            let has_space =
                job_bytes < JOB_BYTES_MAX && self.bytes.load(Ordering::Relaxed) < ROUND_BYTES_MAX;
            if !has_space || !self.lease.holds() {
                break;
            }
            let bytes = self
                .replica
                .read_while_locked(|machine| run.read(self, machine));
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
            job_bytes += bytes;
        }
        job
    }

    fn send(&self, mut job: Job) -> Job {
        let mut out = Vec::new();
        job.encode(&self.replica, &mut out);
        let missed = self.replica.env.bus.deliver(&self.account, &out);
        job.missed
            .extend(missed.into_iter().filter_map(|at| out.get(at).cloned()));
        job
    }
}

impl Job {
    fn encode(&mut self, replica: &Replica, out: &mut Vec<Outgoing>) {
        out.reserve(self.runs.iter().map(|run| run.actions.len()).sum());
        for run in self.runs.iter_mut().filter(|run| !run.actions.is_empty()) {
            let ((name, consumer), first) = (&*run.entry, out.len());
            let actions = std::mem::take(&mut run.actions);
            consumer.perform(replica, name, actions, out, &mut self.confirmations);
            consumer
                .pacer
                .sent(out[first..].iter().map(Outgoing::size).sum());
        }
    }
}

impl Run {
    /// Reads the consumer's next messages, and returns their total size.
    fn read(&mut self, round: &Round, machine: &StreamMachine) -> usize {
        let consumer = &mut self.entry.1;
        self.actions
            .reserve(consumer.last_cost.min(MAX_RUN_MESSAGES));
        consumer.limit_lanes(&round.replica);
        let outcome = consumer.with_source(
            &round.replica,
            &round.account,
            machine,
            self.gaps,
            |delivery, source| {
                messages::without_waiting(|| delivery.run(round.now_ns, source, &mut self.actions))
            },
        );
        consumer.count_lanes();
        let sizes = self.actions.iter().map(|action| match action {
            Action::Deliver { message, .. } => message.headers.len() + message.payload.len(),
            _ => 0,
        });
        let bytes: usize = sizes.sum();
        consumer.last_cost = self.actions.len() + bytes / BYTES_PER_COST;
        self.outcome = Some(outcome);
        bytes
    }
}
