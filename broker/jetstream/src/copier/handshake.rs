//! From asking the origin to following it, and the reasons for which that fails.

use super::gaps::{Span, Watch};
use super::lineage::Verdict;
use super::origin::Info;
use super::predecessor::{Earlier, Owed};
use super::request::{self, Terms};
use super::{Copier, INACTIVE_NS, Phase, RETRY_NS, Send};
use crate::command::{Mark, OriginNote};
use crate::error::ApiError;
use crate::lineage::Lineage;
use crate::stream::Position;

const RECREATED: &str = "the origin stream was recreated and reuses sequences that this mirror already has; \
                         recreate the mirror, or give the origin a higher first sequence";
const DIVERGED: &str = "the origin stream was restored or recreated, and does not show that it has the history that this \
                        mirror copied; recreate the mirror, or restore the origin up to the mirror's last message";
const UNSAFE: &str = "the origin has workqueue or interest retention, and its server would remove messages before \
                      they are stored here; upgrade it to nats-server 2.14 or later, or use limits retention";

impl Copier {
    pub(super) fn ask(
        &mut self,
        now_ns: i64,
        mut token: impl FnMut() -> String,
        out: &mut Vec<Send>,
    ) {
        let deliver = if self.origin.needs_info && !self.origin.has_info {
            out.push(request::info(&self.setup, &token()));
            None
        } else {
            let deliver = match &self.setup.source.consumer {
                Some(consumer) => consumer.deliver_subject.clone(),
                None => request::deliver_subject(&self.setup, &token()),
            };
            let terms = Terms {
                position: &self.handed,
                claim: self.claim(),
                start_ns: self.doubt.map(|_| self.trace.stored_ns.max(1)),
                is_exact: self.setup.is_mirror || self.is_watching,
                deliver: &deliver,
                is_legacy: self.origin.is_legacy,
                // The consumer has to outlast its answer's way here.
                inactive_ns: INACTIVE_NS.max(2 * self.patience.answer_ns),
            };
            out.push(request::request(&self.setup, &terms, &token()));
            Some(deliver)
        };
        self.phase = Phase::Asking {
            deliver,
            since_ns: now_ns,
            until_ns: now_ns.saturating_add(self.patience.answer_ns),
        };
    }

    /// The origin's answer to the request.
    pub fn answer(&mut self, now_ns: i64, headers: &[u8], payload: &[u8]) {
        let Phase::Asking {
            deliver, since_ns, ..
        } = &self.phase
        else {
            return;
        };
        let deliver = deliver.clone();
        self.patience.answered(now_ns - since_ns);
        let outcome = match deliver {
            _ if has_no_responders(headers) => {
                return self.undelivered(now_ns);
            }
            Some(deliver) => self.read_agreement(now_ns, deliver, headers, payload),
            None => Info::read(payload).and_then(|info| self.read_info(now_ns, &info)),
        };
        if let Err(error) = outcome {
            // The next origin of this name may show by its lineage that it continues the copy.
            if self.origin.is_replaced && matches!(self.claim(), Some((_, Some(_)))) {
                self.origin = super::Knowledge::default();
            }
            self.error = Some(error);
            self.retry(now_ns);
        }
    }

    /// The request reached nobody.
    pub fn undelivered(&mut self, now_ns: i64) {
        match self.phase {
            Phase::Asking { deliver: None, .. } => {
                // An account may import the consumer API alone.
                self.origin.has_info = true;
                self.phase = Phase::Waiting { until_ns: now_ns };
            }
            Phase::Asking { .. } if self.setup.is_external() => self.lose_link(now_ns),
            // A starting server opens its streams before it serves the API.
            Phase::Asking { .. } => self.retry(now_ns),
            _ => {}
        }
    }

    /// The way to an external origin's API was lost, or there is a new one.
    pub fn link_changed(&mut self, now_ns: i64, is_reachable: bool) {
        self.patience.link_changed();
        let until_ns = match self.phase {
            _ if !is_reachable => return self.lose_link(now_ns),
            Phase::Following { .. } if self.ping.is_some() || self.is_pausing() => {
                return self.wake_at(now_ns);
            }
            Phase::Following { .. } => return,
            Phase::Waiting { .. } => now_ns,
            // The request may have gone to a link that was dead. Its answer counts until the next one is sent.
            Phase::Asking {
                ref mut until_ns, ..
            } => {
                *until_ns = now_ns.saturating_add(RETRY_NS.0).min(*until_ns);
                self.retry_ns = RETRY_NS.0;
                return;
            }
        };
        self.retry_ns = RETRY_NS.0;
        self.origin.has_info = false;
        self.phase = Phase::Waiting { until_ns };
    }

    fn lose_link(&mut self, now_ns: i64) {
        let api = self.setup.api_subject(">");
        self.lose(
            now_ns,
            &format!(
                "no responders on {api}: the link to the origin is down, or the API prefix is wrong"
            ),
        );
    }

    /// Asks again later. Within one JetStream system this is a failover, which is no error.
    pub(super) fn lose(&mut self, now_ns: i64, reason: &str) {
        if self.setup.is_external() {
            self.error = Some(self.failure(reason));
        }
        self.retry(now_ns);
    }

    pub(super) fn diverged(&self) -> ApiError {
        self.failure(DIVERGED)
    }

    pub(super) fn forked_at(&self, seq: u64) -> ApiError {
        let (first, last) = (seq + 1, self.handed.seq);
        self.failure(&format!(
            "the origin stream was restored or rewound, and lacks the messages {first} to {last} that this mirror copied; \
             recreate the mirror, restore it up to sequence {seq}, or restore the origin up to sequence {last}"
        ))
    }

    pub(super) fn failure(&self, reason: &str) -> ApiError {
        match self.setup.is_mirror {
            true => ApiError::mirror_consumer_setup_failed(reason),
            false => ApiError::source_consumer_setup_failed(reason),
        }
    }

    fn read_agreement(
        &mut self,
        now_ns: i64,
        deliver: String,
        headers: &[u8],
        payload: &[u8],
    ) -> Result<(), ApiError> {
        let lineage = self.claim().and_then(|_| Lineage::from_headers(headers));
        if let Some(lineage) = &lineage
            && self.follow_lineage(lineage)? == Verdict::AskAgain
        {
            self.phase = Phase::Waiting { until_ns: now_ns };
            return Ok(());
        }
        let may_be_legacy = self.setup.is_external()
            && !self.origin.is_legacy
            && self.setup.source.consumer.is_none();
        let agreement = match request::read_answer(&self.setup, payload) {
            Ok(agreement) => agreement,
            Err(error) if is(&error, &ApiError::consumer_stream_identity_mismatch("")) => {
                return self.replaced(now_ns, error);
            }
            Err(error)
                if may_be_legacy
                    && (is(&error, &ApiError::REQUIRED_API_LEVEL)
                        || is(&error, &ApiError::invalid_json(""))) =>
            {
                self.origin.is_legacy = true;
                return self.ask_for_info(now_ns, error);
            }
            Err(error) => return Err(error),
        };
        let identity = request::identity(headers);
        if may_be_legacy && agreement.is_legacy {
            // Nobody listens to this consumer, so it delivers nothing and expires.
            self.origin.is_legacy = true;
            return self.ask_for_info(now_ns, ApiError::REQUIRED_API_LEVEL);
        }
        if identity.is_empty() {
            if self.setup.is_external() && !self.origin.has_info {
                return self.ask_for_info(now_ns, ApiError::REQUIRED_API_LEVEL);
            }
        } else if self.handed.identity.is_empty() || self.handed.identity == identity {
            self.handed.identity = identity;
            self.origin = super::Knowledge::default();
        } else {
            return self.replaced(
                now_ns,
                ApiError::consumer_stream_identity_mismatch(identity),
            );
        }
        self.accept_lineage(lineage);
        if agreement.num_pending > 0 {
            self.tracking.known_seq = agreement
                .delivered_seq
                .saturating_add(agreement.num_pending);
        }
        self.is_acknowledging = agreement.is_acknowledging;
        self.watch = Watch::new(self.expected_after(agreement.is_filtered), &agreement);
        self.phase = Phase::Following {
            deliver,
            consumer_seq: 0,
            silent_at_ns: now_ns.saturating_add(self.patience.silence_ns),
        };
        self.lag = agreement.num_pending;
        // Only its messages show whether the origin still diverges.
        let is_refused = self.has_forked() || self.error == Some(self.diverged());
        self.error = (is_refused && self.doubt.is_some()).then(|| self.diverged());
        if self.lag == 0 {
            self.settle_owed();
        }
        self.last_heard_ns = Some(now_ns);
        Ok(())
    }

    /// The sequence after which a missing message is a gap; `None` if the copy starts with whatever the origin has.
    fn expected_after(&self, is_filtered: bool) -> Option<u64> {
        let source = &self.setup.source;
        let seq = self.handed.seq;
        let is_known = match seq.max(self.replaced_seq) {
            0 => self.is_watching && source.opt_start_time.is_none(),
            // A backup or an earlier release gives a filtered source the position of its last message.
            _ => self.is_watching || self.setup.is_mirror || !is_filtered,
        };
        is_known.then(|| seq.max(source.opt_start_seq.saturating_sub(1)))
    }

    /// The origin's answer to a [`Send::Probe`].
    pub fn probed(&mut self, headers: &[u8], payload: &[u8]) {
        if has_no_responders(headers) {
            self.probe_undelivered();
        } else if let Ok(info) = Info::read(payload) {
            self.watch.settle(&info, self.replaced_seq);
        }
    }

    /// A [`Send::Probe`] reached nobody. An account may import the consumer API alone.
    pub fn probe_undelivered(&mut self) {
        self.watch.give_up();
    }

    /// Goes on with the origin's stream info, or fails with `error` if this attempt has had it.
    fn ask_for_info(&mut self, now_ns: i64, error: ApiError) -> Result<(), ApiError> {
        self.origin.needs_info = true;
        if self.origin.has_info {
            return Err(error);
        }
        self.phase = Phase::Waiting { until_ns: now_ns };
        Ok(())
    }

    /// Another stream has the origin's name now.
    fn replaced(&mut self, now_ns: i64, error: ApiError) -> Result<(), ApiError> {
        if self.setup.is_mirror && self.handed.seq > 0 {
            self.origin.is_replaced = true;
            return self.ask_for_info(now_ns, self.failure(RECREATED));
        }
        // Another system's clocks cannot be trusted to tell restored messages from new ones.
        let has_begun = self.handed.seq > 0 || self.lag > 0;
        if has_begun && !self.setup.is_mirror && !self.setup.is_external() && !self.origin.has_info
        {
            self.origin.is_replaced = true;
            return self.ask_for_info(now_ns, error);
        }
        self.restart(None);
        Err(error)
    }

    /// Copies the origin from its beginning, except for `earlier`.
    fn restart(&mut self, earlier: Option<Earlier>) {
        self.settle_owed();
        let after = self
            .handed
            .seq
            .max(self.setup.source.opt_start_seq.saturating_sub(1));
        let up_to = after.saturating_add(std::mem::take(&mut self.lag));
        self.owed = Some(Owed {
            identity: self.handed.identity.clone(),
            span: Span { after, up_to },
        });
        if earlier.is_none() {
            self.settle_owed();
        }
        // A migrated source starts after all that it has.
        self.has_restarted |= self.handed.seq >= self.setup.source.opt_start_seq.max(1);
        self.replaced_seq = self.replaced_seq.max(self.handed.seq);
        self.tracking.leave(&self.handed);
        self.handed = Position::default();
        (self.earlier, self.mark, self.is_mark_due) = (earlier, None, false);
        (self.seen_seq, self.seen_time_ns) = (0, 0);
    }

    /// No more restored messages will come: what is still owed is lost.
    pub(super) fn settle_owed(&mut self) {
        let lost = self.owed.take().and_then(Owed::into_note);
        self.lost = lost.or(self.lost.take());
    }

    /// Whether a mirror has seen its origin with another history. Only proof of its own history ends that.
    pub(super) fn has_forked(&self) -> bool {
        self.setup.is_mirror && self.mark.is_some()
    }

    /// The origin of a mirror has had another history since `time_ns`.
    pub(super) fn fork(&mut self, time_ns: i64) {
        self.doubt.get_or_insert_default().is_credible = false;
        if self.mark.is_none() {
            let seq = self.handed.seq;
            (self.mark, self.is_mark_due) = (Some(Mark { seq, time_ns }), true);
        }
    }

    /// What the log is told next about the origin.
    pub(super) fn take_note(&mut self) -> Option<OriginNote> {
        // A new leader must not apply a source's mark to the position in the predecessor.
        let is_behind = self.mark.is_some_and(|mark| mark.seq > self.handed.seq);
        if self.is_mark_due && !is_behind {
            self.is_mark_due = false;
            return Some(OriginNote::Mark(self.mark));
        }
        self.lost.take()
    }

    fn read_info(&mut self, now_ns: i64, info: &Info) -> Result<(), ApiError> {
        self.origin.is_legacy &= !info.supports_sourcing();
        if self.origin.is_legacy && info.removes_what_is_read() {
            return Err(self.failure(UNSAFE));
        }
        let (identity, known) = (info.identity(), &self.handed.identity);
        let is_replaced = self.origin.is_replaced || !known.is_empty() && *known != identity;
        let is_mirroring = self.setup.is_mirror && self.handed.seq > 0;
        if is_mirroring {
            if is_replaced && info.contradicts(self.trace) {
                self.fork(info.created_ns());
                return Err(self.failure(RECREATED));
            }
        } else if self.origin.is_replaced {
            self.restart(Some(Earlier {
                last_seq: self.handed.seq,
                created_ns: info.created_ns(),
                mark: self.mark,
            }));
        } else if is_replaced && !info.continues(self.handed.seq, self.seen_time_ns) {
            self.restart(None);
        }
        if info.last_seq() < self.handed.seq && self.handed.seq >= self.setup.source.opt_start_seq {
            if is_mirroring {
                self.fork(info.created_ns());
            }
            let seq = self.handed.seq;
            return Err(self.failure(&format!(
                "the origin ends before sequence {seq}, which was already copied"
            )));
        }
        if is_replaced && is_mirroring {
            let forked_ns = self.mark.map(|mark| mark.time_ns);
            self.doubt = Some(info.doubt(&self.setup, self.trace, forked_ns));
            self.error = self.has_forked().then(|| self.diverged());
        }
        if std::mem::take(&mut self.origin.is_replaced) {
            // The next answer names it.
            self.handed.identity.clear();
        } else if self.setup.is_mirror || self.handed.identity.is_empty() {
            // A source keeps the identity it has: the log takes another one for a new beginning.
            self.handed.identity = identity;
        }
        self.origin.has_info = true;
        self.phase = Phase::Waiting { until_ns: now_ns };
        Ok(())
    }
}

fn has_no_responders(headers: &[u8]) -> bool {
    wire::headers::status(headers).is_some_and(|status| status.code == 503)
}

fn is(error: &ApiError, kind: &ApiError) -> bool {
    error.err_code == kind.err_code
}
