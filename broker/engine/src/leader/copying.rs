//! Copies what the stream mirrors or sources, while this server leads it.
//!
//! The rules are in [`jetstream::copier`]; here its requests are sent, its messages are received
//! and its stretches are proposed.

mod external;

use std::sync::Arc;

use bytes::Bytes;
use jetstream::ApiError;
use jetstream::api::source::SourceInfo;
use jetstream::command::{Action, Copied, OriginNote};
use jetstream::config::source::short_hash;
use jetstream::copier::{Copier, Delivered, Send, Setup};
use parking_lot::Mutex;

use super::Leadership;
use crate::bus::{Bus, Handler, Incoming, Outgoing, SubscriptionId};
use crate::level::Level;
use crate::replica::Replica;
use external::{Reachability, Retired};

/// Stretches of one source that the log has not applied.
const MAX_IN_FLIGHT: usize = 16;
/// Bytes of one source that arrived and are not handled. What is too much is dropped and asked for
/// again.
const MAX_ARRIVED_BYTES: usize = 64 * 1024 * 1024;
/// Pause before a stretch is proposed again that the log did not take, nanoseconds.
const BUSY_NS: i64 = 10_000_000;

/// All that is copied into one stream.
#[derive(Default)]
pub struct Copying {
    sources: Vec<Running>,
    retired: Retired,
    /// Makes the subjects of this leadership differ.
    tokens: u64,
    /// Whether the stream has been as far as what it mirrors during this leadership.
    has_caught_up: bool,
}

struct Running {
    copier: Copier,
    arrived: Arc<Arrived>,
    answers: Option<Subscription>,
    deliveries: Option<Subscription>,
    /// The reply subject of the last probe, and the subscription to it.
    probe: Option<(String, Subscription)>,
    /// A stretch that the log did not take, and when it is tried again.
    held: Option<(Copied, i64)>,
    in_flight: usize,
    /// Present for an external origin.
    reachability: Option<Reachability>,
    /// The reason of a stall that was logged last.
    logged: Option<ApiError>,
}

/// What has come from the origin.
#[derive(Default)]
struct Arrived(Mutex<Letters>);

#[derive(Default)]
struct Letters {
    letters: Vec<Letter>,
    bytes: usize,
}

enum Letter {
    Answer { headers: Bytes, payload: Bytes },
    Probed { headers: Bytes, payload: Bytes },
    Message(Delivered),
}

/// What a subscription is for.
#[derive(Clone, Copy)]
enum Expected {
    Answer,
    Probed,
    Message,
}

impl Copying {
    /// Whether the stream neither mirrors nor sources anything.
    pub fn is_idle(&self) -> bool {
        self.sources.is_empty() && self.retired.is_empty()
    }

    /// Copies what the stream's configuration names now.
    pub fn follow_config(&mut self, replica: &Replica) {
        let domain = &replica.env.options.domain;
        let mut before = std::mem::take(&mut self.sources);
        for setup in Setup::all(&replica.account(), domain, &replica.config()) {
            let mut known = before.iter();
            let known = known.position(|running| *running.copier.setup() == setup);
            let running = known.map(|index| before.swap_remove(index));
            self.sources
                .push(running.unwrap_or_else(|| Running::new(replica, setup)));
        }
        for running in before {
            self.retired.add(running.copier.setup());
        }
    }

    /// The stream was deleted: external origins need not keep anything for it.
    pub fn release_origins(&mut self, replica: &Replica) {
        for running in self.sources.drain(..) {
            self.retired.add(running.copier.setup());
        }
        self.retired.release(replica, &[]);
    }

    /// Takes note of what the log made of stretches.
    pub fn note(&mut self, replica: &Replica, outcomes: Vec<(String, Option<ApiError>)>) {
        for (source, stalled) in outcomes {
            let mut sources = self.sources.iter_mut();
            let Some(running) = sources.find(|running| running.copier.key() == source) else {
                continue;
            };
            running.in_flight = running.in_flight.saturating_sub(1);
            if stalled.is_some() {
                running.held.take_if(|(copied, _)| copied.note.is_none());
                let position = replica.read(|machine| running.copier.logged_position(machine));
                let now_ns = replica.now_ns();
                running.copier.begin_anew(now_ns, position, stalled);
            }
        }
    }

    /// Does what can be done now.
    pub fn run(&mut self, replica: &Replica, leadership: &Arc<Leadership>) {
        for running in &mut self.sources {
            running.receive(replica.now_ns());
            running.follow_link(replica, leadership);
            running.send(replica, leadership, &mut self.tokens);
            running.propose(replica);
            running.log(replica);
        }
        if !self.retired.is_empty() {
            let copiers: Vec<&Copier> = self.sources.iter().map(|one| &one.copier).collect();
            self.retired.release(replica, &copiers);
        }
    }

    /// Whether the mirror has caught up since this was last asked; true once in a leadership.
    pub fn take_caught_up(&mut self) -> bool {
        if self.has_caught_up {
            return false;
        }
        let mut mirrors = self.sources.iter().map(|running| &running.copier);
        self.has_caught_up =
            mirrors.any(|copier| copier.setup().is_mirror && copier.has_caught_up());
        self.has_caught_up
    }

    /// The direct gets that this stream answers, as what follows `DIRECT.GET.` in their subjects: its
    /// own, and those of the stream that it mirrors once it has caught up, as far as its configuration
    /// allows that. A mirror with a filter answers only for subjects of which it has everything.
    pub fn readable(&self, replica: &Replica) -> Vec<String> {
        let config = replica.config();
        let mut readable = Vec::new();
        let mut all_of = |name: String| readable.extend([format!("{name}.>"), name]);
        if config.allow_direct {
            all_of(config.name);
        }
        let mirror = config
            .mirror
            .filter(|mirror| config.mirror_direct && self.has_caught_up && mirror.is_faithful());
        match mirror {
            Some(mirror) if mirror.filter_subject.is_empty() => all_of(mirror.name),
            Some(mirror) => readable.push(format!("{}.{}", mirror.name, mirror.filter_subject)),
            None => {}
        }
        readable
    }

    /// When there is work even if nothing arrives.
    pub fn next_deadline(&self) -> Option<i64> {
        let deadlines = self.sources.iter().map(|running| match &running.held {
            Some((_, until_ns)) => *until_ns,
            None => running.copier.next_deadline(),
        });
        deadlines.chain(self.retired.next_deadline()).min()
    }

    /// What the API tells of all origins, in the order of the configuration.
    pub fn infos(&self, replica: &Replica) -> Vec<SourceInfo> {
        let now_ns = replica.now_ns();
        let infos = self.sources.iter().map(|running| {
            let (copier, key) = (&running.copier, running.copier.key());
            let (position, gap) = replica.read(|machine| (machine.position(key), machine.gap(key)));
            SourceInfo {
                gap,
                ..copier.info(now_ns, copier.copied_seq(&position))
            }
        });
        infos.collect()
    }
}

impl Running {
    fn new(replica: &Replica, setup: Setup) -> Running {
        let key = setup.source.key();
        let (position, is_watching) =
            replica.read(|machine| (machine.position(&key), machine.is_watching(&key)));
        let mark = replica.read(|machine| machine.origin_mark(&key));
        Running {
            copier: Copier::new(setup, position)
                .watching(is_watching)
                .marked(mark)
                .with_lineage(replica.read(|machine| machine.origin_lineage(&key))),
            arrived: Arc::default(),
            answers: None,
            deliveries: None,
            probe: None,
            held: None,
            in_flight: 0,
            reachability: None,
            logged: None,
        }
    }

    fn follow_link(&mut self, replica: &Replica, leadership: &Leadership) {
        let setup = self.copier.setup();
        if !setup.is_external() {
            return;
        }
        let watch = || Reachability::watch(replica, setup, leadership.inbox.wake.clone());
        if let Some(is_reachable) = self.reachability.get_or_insert_with(watch).take_change() {
            self.copier.link_changed(replica.now_ns(), is_reachable);
        }
    }

    /// Logs each new reason of a stall, and its end. Origins in the same account are often created after their copies.
    fn log(&mut self, replica: &Replica) {
        let has_restarted = self.copier.take_restarted();
        let error = self.copier.error();
        if !has_restarted && error == self.logged.as_ref() {
            return;
        }
        let ((account, stream), setup) = (replica.key(), self.copier.setup());
        let origin = &setup.source.name;
        let api = setup.source.external.as_ref().map(|external| &external.api);
        if has_restarted {
            tracing::warn!(
                account,
                stream,
                origin,
                api,
                "origin stream was recreated or restored; reading it from where its history differs"
            );
        }
        match error {
            _ if api.is_none() || error == self.logged.as_ref() => {}
            Some(error) => {
                tracing::warn!(account, stream, origin, api, %error, "mirror or source is stalled")
            }
            None => tracing::info!(account, stream, origin, api, "mirror or source resumed"),
        }
        self.logged = error.cloned();
    }

    fn receive(&mut self, now_ns: i64) {
        let letters = std::mem::take(&mut *self.arrived.0.lock()).letters;
        for letter in letters {
            match letter {
                Letter::Answer { headers, payload } => {
                    self.copier.answer(now_ns, &headers, &payload);
                }
                Letter::Probed { headers, payload } => self.copier.probed(&headers, &payload),
                Letter::Message(delivered) => self.copier.message(now_ns, delivered),
            }
        }
    }

    fn send(&mut self, replica: &Replica, leadership: &Arc<Leadership>, tokens: &mut u64) {
        let options = &replica.env.options;
        let token = || {
            *tokens += 1;
            let (group, since_ns) = (replica.assignment.read().group, leadership.since_ns);
            let unique = format!(
                "{} {} {group} {since_ns} {tokens}",
                options.server_id, options.start_id
            );
            short_hash(unique.as_bytes())
        };
        if replica.env.level.get() >= Level::V3 {
            self.copier.enable_lineage(replica.now_ns());
        }
        let mut sends = Vec::new();
        let logged = replica.read(|machine| self.copier.logged_position(machine));
        let copied = self.copier.copied_seq(&logged);
        self.copier.note_last_message(|| {
            replica.read(|machine| {
                let store = machine.store();
                let held = store.last_matching(&messages::Filters::everything(), store.last_seq());
                (held, store.state().last_time_ns)
            })
        });
        self.copier.run(replica.now_ns(), copied, token, &mut sends);
        let account = replica.account();
        for send in sends {
            let message = match send {
                Send::FlowControl { subject, headers } => Outgoing {
                    headers,
                    ..Outgoing::new(subject, "")
                },
                Send::Probe { subject, reply } => {
                    self.probe(replica, leadership, subject, reply);
                    continue;
                }
                Send::Request {
                    subject,
                    reply,
                    headers,
                    payload,
                } => {
                    // What still comes for an earlier request must not be taken for an answer.
                    self.arrived = Arc::default();
                    (self.deliveries, self.probe) = (None, None);
                    self.answers = Some(self.listen(replica, leadership, &reply, Expected::Answer));
                    Outgoing {
                        reply: Some(reply.into()),
                        headers,
                        ..Outgoing::new(without_domain(&options.domain, subject), payload)
                    }
                }
            };
            let is_request = message.reply.is_some();
            let missed = replica.env.bus.deliver(&account, &[message]);
            if is_request && !missed.is_empty() {
                self.copier.undelivered(replica.now_ns());
            }
        }
        match self.copier.deliver_subject() {
            Some(subject) if self.deliveries.is_none() => {
                let subject = subject.to_owned();
                self.answers = None;
                self.deliveries =
                    Some(self.listen(replica, leadership, &subject, Expected::Message));
            }
            None => self.deliveries = None,
            Some(_) => {}
        }
    }

    fn probe(
        &mut self,
        replica: &Replica,
        leadership: &Arc<Leadership>,
        subject: String,
        reply: String,
    ) {
        if self.probe.as_ref().is_none_or(|(last, _)| *last != reply) {
            let answers = self.listen(replica, leadership, &reply, Expected::Probed);
            self.probe = Some((reply.clone(), answers));
        }
        let request = Outgoing {
            reply: Some(reply.into()),
            ..Outgoing::new(without_domain(&replica.env.options.domain, subject), "")
        };
        let missed = replica.env.bus.deliver(&replica.account(), &[request]);
        if !missed.is_empty() {
            self.copier.probe_undelivered();
        }
    }

    fn listen(
        &self,
        replica: &Replica,
        leadership: &Arc<Leadership>,
        subject: &str,
        expected: Expected,
    ) -> Subscription {
        let bus = replica.env.bus.clone();
        let handler = Arc::new(Receive {
            arrived: self.arrived.clone(),
            leadership: leadership.clone(),
            expected,
        });
        let id = bus.subscribe(&replica.account(), subject, handler);
        Subscription { bus, id }
    }

    /// Below feature level 3, a gap is only logged, and a mark lasts as long as this leadership.
    fn take_stretch(&mut self, replica: &Replica, max_bytes: usize) -> Option<Copied> {
        let stretch = self.copier.take_stretch(max_bytes);
        let mut copied = stretch.or_else(|| self.copier.take_noted())?;
        let gap = match copied.note {
            Some(OriginNote::Lost { after, up_to, .. }) => Some((after, up_to)),
            _ => copied.is_gap.then_some((copied.after, copied.up_to)),
        };
        if let Some((after, up_to)) = gap.filter(|(after, up_to)| after < up_to) {
            let (account, stream) = replica.key();
            tracing::warn!(
                account,
                stream,
                origin = self.copier.setup().source.name,
                first_seq = after + 1,
                last_seq = up_to,
                "origin stream removed messages before they were copied"
            );
        }
        if replica.env.level.get() < Level::V3 {
            (copied.is_gap, copied.note) = (false, None);
        }
        Some(copied)
    }

    fn propose(&mut self, replica: &Replica) {
        // What the log adds to the messages must have room as well.
        let max_bytes = replica.env.consensus.limits().command_bytes_max / 2;
        while self.in_flight < MAX_IN_FLIGHT && replica.share().fits(1) && !replica.is_full() {
            let held = self.held.take().map(|(copied, _)| copied);
            let Some(mut copied) = held.or_else(|| self.take_stretch(replica, max_bytes)) else {
                return;
            };
            copied.remembers_ids = !copied.is_gap && crate::replica::promotion::tracks_ids(replica);
            if replica.propose(Action::Copy(copied.clone()), None).is_err() {
                self.held = Some((copied, replica.now_ns() + BUSY_NS));
                return;
            }
            self.in_flight += 1;
        }
    }
}

/// What this server's own domain is asked for under the subject that it has here: only what clients publish
/// is mapped.
fn without_domain(domain: &str, subject: String) -> String {
    let call = subject
        .strip_prefix("$JS.")
        .and_then(|after| after.strip_prefix(domain)?.strip_prefix(".API."));
    match call {
        Some(call) => format!("$JS.API.{call}"),
        None => subject,
    }
}

/// Ends when dropped.
struct Subscription {
    bus: Arc<dyn Bus>,
    id: SubscriptionId,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.bus.unsubscribe(self.id);
    }
}

struct Receive {
    arrived: Arc<Arrived>,
    leadership: Arc<Leadership>,
    expected: Expected,
}

impl Handler for Receive {
    fn reads_consumers(&self) -> bool {
        true
    }

    fn deliver(&self, message: &Incoming<'_>) {
        let size = message.subject.len() + message.headers.len() + message.payload.len();
        let mut arrived = self.arrived.0.lock();
        if arrived.bytes + size > MAX_ARRIVED_BYTES {
            return;
        }
        let headers = Bytes::copy_from_slice(message.headers);
        let payload = Bytes::copy_from_slice(message.payload);
        arrived.bytes += size;
        arrived.letters.push(match self.expected {
            Expected::Answer => Letter::Answer { headers, payload },
            Expected::Probed => Letter::Probed { headers, payload },
            Expected::Message => Letter::Message(Delivered {
                subject: Bytes::copy_from_slice(message.subject),
                reply: Bytes::copy_from_slice(message.reply.unwrap_or_default()),
                headers,
                payload,
            }),
        });
        let first = arrived.letters.len() == 1;
        drop(arrived);
        if first {
            self.leadership.inbox.wake.notify_one();
        }
    }
}
