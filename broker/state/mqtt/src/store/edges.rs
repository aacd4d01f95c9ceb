//! The store's side of its conversations with edges. See [`crate::frame`].

use std::collections::BTreeSet;

use ahash::AHashMap;

use super::exchange::HEAD_PADDING_BYTES;
use super::log::Log;
use super::record::{EdgeProgress, Key, PackedWill, Position, Stored};
use super::requests::Received;
use super::retained::original_subject;
use super::{Access, EventFrame, ROUND_BYTES, Store, TICK_MS};
use crate::binary::{Binary, unpack};
use crate::frame::{EventHead, Op, Push, RequestHead, VERSION};
use crate::id_map::IdMap;
use crate::session::{Closure, Login, Outcome, Request};

/// An edge that is silent for so long has died: its sessions are detached and their wills published.
const EDGE_TIMEOUT_MS: u64 = 15_000;
/// An edge sends a probe each second. One that is silent for longer may have died, and its wills are checked this often.
const SUSPICION_MS: u64 = 1500;
const MAX_EDGES: usize = 10_000;
/// No more of an edge's ops are applied while it has not confirmed so many outcomes.
const MAX_UNCONFIRMED: usize = (4 << 20) / size_of::<Outcome>();
/// An edge's index of messages keeps this capacity through rounds without deliveries.
const SPARE_BODIES: usize = 28;

#[derive(Default)]
pub(super) struct Edge {
    pub progress: EdgeProgress,
    /// By connection.
    pub sessions: IdMap<Key>,
    /// 0 until the edge has opened one with this instance of the store.
    channel: u64,
    /// As its last frame had it. That precedes the channel, and so every delivery.
    pub access: Access,
    serial: u64,
    silent_ms: u64,
    /// The wills that were removed during its silence, by connection.
    pub superseded_wills: Vec<(u64, PackedWill)>,
    /// It was known before this instance of the store started.
    is_inherited: bool,
    /// The first sequence that was written after its last frame, or after the store started.
    pub silent_from_seq: u64,
    /// Present while the way to the edge is congested: the sessions that wait for it.
    pub held: Option<BTreeSet<Key>>,

    /// If this round has a frame for it: the number of the first op whose outcome to send.
    answer_from: Option<u64>,
    has_progressed: bool,
    has_gap: bool,
    /// Unless it is empty, it begins with [`HEAD_PADDING_BYTES`].
    pushes: Vec<u8>,
    /// The size of recent rounds' pushes. It falls by half at most, because rounds with only acknowledgements lie between them.
    recent_push_bytes: usize,
    /// The index of each message among the pushes.
    bodies: AHashMap<Position, usize>,
}

impl Edge {
    /// Whether deliveries may be pushed.
    #[inline]
    pub fn is_open(&self) -> bool {
        self.channel != 0 && self.held.is_none()
    }

    /// A forwarded retained message also needs the permission for its own subject.
    #[inline]
    pub fn may_publish(&self, subject: &[u8]) -> bool {
        let mut subjects = std::iter::once(subject).chain(original_subject(subject));
        self.access.0.is_empty() || subjects.all(|it| self.access.may_publish(it))
    }

    #[inline]
    pub fn may_receive(&self, packed: &[u8]) -> bool {
        self.access.0.is_empty()
            || unpack(packed).is_some_and(|it| {
                let mut subjects = std::iter::once(it.subject).chain(original_subject(it.subject));
                subjects.all(|it| self.access.may_receive(it))
            })
    }

    /// Returns the bytes that it added to the round.
    #[inline]
    pub fn push(&mut self, push: &Push<'_>) -> usize {
        if self.channel == 0 {
            return 0;
        }
        if self.pushes.is_empty() {
            // Growing the buffer would copy it several times.
            let expected = (2 * self.recent_push_bytes).min(ROUND_BYTES);
            self.pushes.reserve(HEAD_PADDING_BYTES + expected);
            self.pushes.resize(HEAD_PADDING_BYTES, 0);
        }
        let before = self.pushes.len();
        push.put(&mut self.pushes);
        self.pushes.len() - before
    }

    pub fn has_pushes(&self) -> bool {
        !self.pushes.is_empty()
    }

    /// Pushes a message, once in a round. Returns its index, and the bytes that it added.
    #[inline]
    pub fn push_body(
        &mut self,
        name: Position,
        stored: &Stored<'_>,
        now_ms: u64,
    ) -> (usize, usize) {
        let next = self.bodies.len();
        let index = *self.bodies.entry(name).or_insert(next);
        if index != next {
            return (index, 0);
        }
        let left_ms = stored.expires_ms.map(|at| at.saturating_sub(now_ms));
        let left = left_ms.map(|ms| ms.div_ceil(1000) as u32);
        (index, self.push(&Push::Body(stored.packed, left)))
    }

    fn take_pushes(&mut self) -> Vec<u8> {
        let bodies = self.bodies.len();
        self.bodies.clear();
        self.bodies.shrink_to(SPARE_BODIES.max(4 * bodies));
        self.recent_push_bytes = self.pushes.len().max(self.recent_push_bytes / 2);
        std::mem::take(&mut self.pushes)
    }

    fn answer_from(&mut self, number: u64) {
        self.answer_from = Some(self.answer_from.map_or(number, |from| from.min(number)));
    }
}

/// The connection and the login, if this op is one from [`crate::frame::put_login`].
fn login_of<'a>(op: &Op<'a>) -> Option<(u64, Login<'a>)> {
    match op {
        Op::Request(connection, Request::Publish { message, .. }) if message.subject.is_empty() => {
            Some((*connection, Login::take(&mut { message.payload })?))
        }
        _ => None,
    }
}

impl Store {
    /// The first round tells the edge that it has no channel.
    pub(super) fn inherit_edge(&mut self, id: u64, progress: EdgeProgress) {
        let edge = Edge {
            progress,
            is_inherited: true,
            silent_from_seq: self.writer.next_seq(),
            answer_from: Some(0),
            ..Edge::default()
        };
        self.edges.insert(id, edge);
        self.touched_edges.insert(id);
    }

    /// Stops deliveries to an edge until the next tick.
    pub fn hold(&mut self, edge: u64) {
        if let Some(edge) = self.edges.get_mut(&edge) {
            edge.held.get_or_insert_default();
        }
    }

    pub(super) fn push(&mut self, edge: u64, push: &Push<'_>) {
        self.touched_edges.insert(edge);
        if let Some(edge) = self.edges.get_mut(&edge) {
            self.output_bytes += edge.push(push);
        }
    }

    /// Applies a frame's new ops. False if the round filled up before the last.
    pub(super) fn receive(
        &mut self,
        log: &dyn Log,
        mut frame: &[u8],
        is_remote: bool,
        access: &Access,
    ) -> bool {
        let Some(head) = RequestHead::take(&mut frame).filter(|it| it.version == VERSION) else {
            return true;
        };
        let Some(mut progress) = self.take_progress(log, &head, is_remote) else {
            self.is_awaited = true;
            return true;
        };
        self.restore_superseded_wills(head.edge);
        self.set_access(log, head.edge, access);
        let before = progress.applied;
        self.is_awaited |= head.is_probe || head.first != before;
        let mut number = head.first;
        let mut is_finished = true;
        // The op that carries a login may have been applied in an earlier round than its connect.
        let mut last_login = None;
        while number <= progress.applied
            && progress.outcomes.len() < MAX_UNCONFIRMED
            && let Some((mut op, packed)) = Op::take_with_packed(&mut frame)
        {
            let login = std::mem::replace(&mut last_login, login_of(&op));
            if number == progress.applied {
                if self.is_round_full() {
                    is_finished = false;
                    break;
                }
                if let Op::Request(connection, Request::Connect(connect)) = &mut op {
                    connect.login = login.filter(|it| it.0 == *connection).map(|it| it.1);
                }
                self.is_awaited |= !matches!(op, Op::Request(_, Request::Settle(_)));
                progress.applied += 1;
                let received = Received {
                    edge: head.edge,
                    next_number: progress.applied,
                    op,
                    packed,
                };
                progress.outcomes.push_back(self.apply(log, received));
            }
            number += 1;
        }
        if let Some(edge) = self.edges.get_mut(&head.edge) {
            edge.silent_ms = 0;
            edge.silent_from_seq = self.writer.next_seq();
            self.has_surviving_edge |= edge.is_inherited;
            edge.has_gap |= head.first > before;
            edge.has_progressed |= progress.applied > before;
            edge.answer_from(if head.is_probe { 0 } else { before });
            edge.progress = progress;
        }
        self.touched_edges.insert(head.edge);
        is_finished
    }

    /// Drops the wills that the edge's devices may no longer publish, and offers them what its links have denied so far.
    fn set_access(&mut self, log: &dyn Log, id: u64, access: &Access) {
        let Some(edge) = self.edges.get_mut(&id).filter(|it| it.access != *access) else {
            return;
        };
        edge.access = access.clone();
        for key in Vec::from_iter(edge.sessions.values().copied()) {
            if (self.will_of(key)).is_some_and(|will| !access.may_publish(will.subject)) {
                self.update(key, |session| session.status.will = None);
            }
            self.reoffer(log, key);
        }
    }

    /// Takes the edge's progress, without what it has confirmed. `None` if its frame is refused.
    fn take_progress(
        &mut self,
        log: &dyn Log,
        head: &RequestHead,
        is_remote: bool,
    ) -> Option<EdgeProgress> {
        let known = self.edges.get(&head.edge).map(|it| &it.progress);
        if known.is_some_and(|it| it.is_remote != is_remote)
            || known.is_none() && self.edges.len() >= MAX_EDGES
        {
            return None;
        }
        if head.confirmed > known.map_or(0, |it| it.applied) {
            // That is committed first, so a deposed leader, which may not know the edge, cannot say it.
            self.give_up(log, &[head.edge]);
            let head_out = EventHead {
                is_unknown: true,
                ..EventHead::default()
            };
            self.send(head.edge, is_remote, head_out, Vec::new());
            return None;
        }
        let mut progress = std::mem::take(&mut self.edges.entry(head.edge).or_default().progress);
        progress.is_remote = is_remote;
        let unconfirmed = (progress.applied - head.confirmed) as usize;
        (progress.outcomes).drain(..progress.outcomes.len().saturating_sub(unconfirmed));
        Some(progress)
    }

    /// Repeats every push that the edge may have missed and still needs.
    pub(super) fn open_channel(&mut self, id: u64, channel: u64, connections: &[(u64, bool)]) {
        let Some(edge) = self.edges.get_mut(&id) else {
            return;
        };
        edge.channel = channel;
        edge.serial = 0;
        edge.take_pushes();
        for (connection, is_attached) in connections {
            let edge = self.edges.get(&id);
            let Some(&key) = edge.and_then(|it| it.sessions.get(connection)) else {
                let closure = match is_attached {
                    true => Closure::TakenOver,
                    false => Closure::Unavailable,
                };
                self.push(id, &Push::Closed(*connection, closure));
                continue;
            };
            if !is_attached {
                self.announce(key);
            }
            self.restart_delivery(key);
        }
    }

    pub(super) fn watch_edges(&mut self, log: &dyn Log) {
        let mut dead = Vec::new();
        let mut suspected = Vec::new();
        for (id, edge) in &mut self.edges {
            if let Some(held) = edge.held.take() {
                // Groups pass over the members on a held edge.
                let members = edge
                    .sessions
                    .values()
                    .filter_map(|it| self.sessions.get(it));
                let groups = members.flat_map(|it| it.groups.iter().copied());
                self.ready.extend(held.into_iter().chain(groups));
            }
            edge.silent_ms += TICK_MS;
            if edge.silent_ms > EDGE_TIMEOUT_MS {
                dead.push(*id);
            } else if edge.silent_ms.is_multiple_of(SUSPICION_MS) {
                suspected.push(*id);
            }
        }
        for id in suspected {
            self.drop_superseded_wills(log, id);
        }
        self.give_up(log, &dead);
    }

    /// Forgets edges. Their sessions are detached over the next rounds, by [`Store::expire`].
    fn give_up(&mut self, log: &dyn Log, ids: &[u64]) {
        let mut removed = Vec::new();
        for id in ids {
            self.notes.edge(*id, None);
            removed.extend(self.edges.remove(id));
        }
        let outdated = self.outdated_wills(log, &removed);
        self.without_will.extend(outdated);
        for edge in removed {
            if edge.is_inherited && !self.has_surviving_edge {
                self.local_wills.extend(edge.sessions.values());
            }
            self.stats.connected_sessions -= edge.sessions.len() as u64;
            self.orphans.extend(edge.sessions.values());
        }
    }

    /// Notes how far each edge has come, and makes the round's frames.
    pub(super) fn finish_frames(&mut self) {
        let space = self.space();
        for id in std::mem::take(&mut self.touched_edges) {
            subject::work::add(1);
            let edge = self.edges.get_mut(&id);
            let Some(edge) = edge.filter(|it| it.answer_from.is_some() || it.has_pushes()) else {
                continue;
            };
            edge.push(&Push::Space(space));
            let pushes = edge.take_pushes();
            let progress = &edge.progress;
            if std::mem::take(&mut edge.has_progressed) {
                self.notes.edge(id, Some(progress));
            }
            let oldest = (progress.applied).saturating_sub(progress.outcomes.len() as u64);
            let from = edge.answer_from.take().unwrap_or(progress.applied);
            let first = from.max(oldest);
            let outcomes = progress.outcomes.iter().skip((first - oldest) as usize);
            let head = EventHead {
                has_gap: std::mem::take(&mut edge.has_gap),
                channel: edge.channel,
                serial: edge.serial,
                first,
                outcomes: outcomes.copied().collect(),
                ..EventHead::default()
            };
            let is_remote = progress.is_remote;
            edge.serial += u64::from(!pushes.is_empty());
            self.send(id, is_remote, head, pushes);
        }
    }

    fn send(&mut self, edge: u64, is_remote: bool, head: EventHead, pushes: Vec<u8>) {
        let head = EventHead {
            version: VERSION,
            store_id: self.id,
            ..head
        };
        self.round.frames.push(EventFrame {
            edge,
            is_remote,
            head,
            padding: HEAD_PADDING_BYTES.min(pushes.len()),
            pushes,
        });
    }
}
