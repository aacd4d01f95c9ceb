//! Copies what the stream mirrors or sources, while this server leads it.
//!
//! The rules are in [`jetstream::copier`].

mod external;
mod schedule;
mod source;

use std::collections::BTreeMap;

use budget::Reason;
use bytes::Bytes;
use external::Retired;
use jetstream::ApiError;
use jetstream::api::source::SourceInfo;
use jetstream::copier::{Copier, Setup};
use jetstream::stream::config_memory;
use schedule::{Key, Schedule};
use source::Source;

use super::Leadership;
use crate::bus::Outgoing;
use crate::replica::Replica;

/// The state of a stream's mirror or sources.
#[derive(Default)]
pub struct Copying {
    sources: BTreeMap<Key, Source>,
    /// The keys of `sources`, in the order of the configuration.
    order: Vec<Key>,
    schedule: Schedule,
    retired: Retired,
    pub(super) allows_origin_reads: bool,
    /// Whether the mirror has caught up with its origin at some point during this leadership.
    has_caught_up: bool,
    serves_origin_reads: bool,
}

impl Copying {
    /// Whether the stream neither mirrors nor sources anything.
    pub(crate) fn is_idle(&self) -> bool {
        self.sources.is_empty() && self.retired.is_empty()
    }

    /// Starts and stops copiers to match the stream's current configuration.
    pub(crate) fn follow_config(&mut self, replica: &Replica) {
        let domain = &replica.env.options.domain;
        let mut before = std::mem::take(&mut self.sources);
        self.order.clear();
        let config = replica.config();
        let setups = match config_memory::of_stream(&config) <= replica.env.memory.pool.limit() {
            true => Setup::all(&replica.account(), domain, &config),
            // An earlier release or a larger broker has admitted the stream. It must stay readable and deletable.
            false => {
                let (account, stream) = replica.key();
                tracing::error!(
                    account,
                    stream,
                    "the stream's sources need more memory than this broker has, so none of them runs"
                );
                replica.memory_share().refuse(Reason::Memory, 1);
                Vec::new()
            }
        };
        for mut setup in setups {
            let key = Key::from(setup.source.key());
            if let Some(start_ns) = replica.read(|machine| machine.source_start_ns(&key)) {
                setup.start_after(start_ns);
            }
            let is_same = before
                .get(&key)
                .is_some_and(|it| *it.copier.setup() == setup);
            let known = is_same.then(|| before.remove(&key)).flatten();
            let source = known.unwrap_or_else(|| Source::new(replica, setup));
            self.sources.insert(key.clone(), source);
            self.schedule.run_at(key.clone(), 0);
            self.order.push(key);
        }
        for source in before.values() {
            self.retired.add(source.copier.setup());
        }
        if self.sources.is_empty() {
            self.schedule = Schedule::default();
        }
    }

    /// Deletes this stream's consumers on external origins, after the stream itself was deleted.
    pub(crate) fn release_origins(&mut self, replica: &Replica) {
        for source in std::mem::take(&mut self.sources).values() {
            self.retired.add(source.copier.setup());
        }
        self.retired.release(replica, &[]);
    }

    /// Takes the outcomes of the batches that the log has applied.
    pub(crate) fn note(&mut self, replica: &Replica, outcomes: Vec<(String, Option<ApiError>)>) {
        for (key, stalled) in outcomes {
            if let Some(source) = self.sources.get_mut(&*key) {
                source.applied(replica, stalled);
                self.schedule.run_at(key.into(), 0);
            }
        }
    }

    /// Runs the sources that have work.
    pub(crate) fn run(&mut self, replica: &Replica, leadership: &Leadership) {
        let now_ns = replica.now_ns();
        for key in self.schedule.take_due(now_ns) {
            if let Some(source) = self.sources.get_mut(&key) {
                let waker = self
                    .schedule
                    .waker(key.clone(), leadership.inbox.wake.clone());
                self.schedule.run_at(key, source.run(replica, &waker));
            }
        }
        if self
            .retired
            .next_deadline()
            .is_some_and(|due_ns| due_ns <= now_ns)
        {
            let copiers: Vec<&Copier> = self.sources.values().map(|one| &one.copier).collect();
            self.retired.release(replica, &copiers);
        }
    }

    /// Whether the mirror has to start or stop answering its origin's direct gets since the last call.
    pub(crate) fn take_readable_changed(&mut self) -> bool {
        // A mirror has no other origin.
        let first = self.sources.values().next().map(|source| &source.copier);
        self.has_caught_up |=
            first.is_some_and(|copier| copier.setup().is_mirror && copier.has_caught_up());
        let serves = self.has_caught_up && self.allows_origin_reads;
        std::mem::replace(&mut self.serves_origin_reads, serves) != serves
    }

    /// The direct get subjects that this stream serves, without the prefix up to `DIRECT.GET.`. These are its own, and
    /// its origin's once the mirror has caught up, as far as both configurations allow. A filtered mirror serves only
    /// the subjects that it has completely.
    pub(crate) fn readable(&self, replica: &Replica) -> Vec<String> {
        let config = replica.config();
        let mut readable = Vec::new();
        let mut all_of = |name: String| readable.extend([format!("{name}.>"), name]);
        if config.allow_direct {
            all_of(config.name);
        }
        let mirror = config.mirror.filter(|mirror| {
            config.mirror_direct && self.serves_origin_reads && mirror.is_faithful()
        });
        match mirror {
            Some(mirror) if mirror.filter_subject.is_empty() => all_of(mirror.name),
            Some(mirror) => readable.push(format!("{}.{}", mirror.name, mirror.filter_subject)),
            None => {}
        }
        readable
    }

    /// The next time at which a source or a retired origin has work.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        let deadlines = self.schedule.next_deadline().into_iter();
        deadlines.chain(self.retired.next_deadline()).min()
    }

    /// The API's info about all origins, in the order of the configuration.
    pub fn infos(&self, replica: &Replica) -> Vec<SourceInfo> {
        let now_ns = replica.now_ns();
        let sources = self.order.iter().filter_map(|key| self.sources.get(key));
        let infos = sources.map(|source| {
            let (copier, key) = (&source.copier, source.copier.key());
            let (position, gap) = replica.read(|machine| (machine.position(key), machine.gap(key)));
            let info = copier.info(now_ns, copier.copied_seq(&position));
            SourceInfo {
                gap,
                lag: info.lag + source.held_messages(),
                error: source.limit.clone().or(info.error),
                ..info
            }
        });
        infos.collect()
    }
}

/// A request to an origin's API.
fn api_request(domain: &str, subject: String, reply: String, body: impl Into<Bytes>) -> Outgoing {
    Outgoing {
        reply: Some(reply.into()),
        ..Outgoing::new(without_domain(domain, subject), body)
    }
}

/// Rewrites a request for this server's own domain to the local API subject, because the domain mapping
/// applies only to clients' messages.
fn without_domain(domain: &str, subject: String) -> String {
    let call = subject
        .strip_prefix("$JS.")
        .and_then(|after| after.strip_prefix(domain)?.strip_prefix(".API."));
    match call {
        Some(call) => format!("$JS.API.{call}"),
        None => subject,
    }
}
