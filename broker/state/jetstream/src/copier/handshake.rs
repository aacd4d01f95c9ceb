//! Requests a consumer from the origin, and handles the responses and failures.

use super::gaps::Watch;
use super::history::Divergence;
use super::origin::{Info, Knowledge};
use super::request::{self, Terms};
use super::{Copier, INACTIVE_NS, Phase, RETRY_NS, Send};

use crate::error::ApiError;
use crate::lineage::Lineage;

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
                position: &self.history.cursor.handed,
                claim: self.history.claim(),
                start_ns: self.history.comparison_start_ns(),
                is_exact: self.setup.is_mirror || self.gaps.is_logged,
                deliver: &deliver,
                is_legacy: self.origin.is_legacy,
                // The consumer must not expire while the response is still in transit.
                inactive_ns: INACTIVE_NS.max(2 * self.timeouts.answer_ns),
            };
            out.push(request::request(&self.setup, &terms, &token()));
            Some(deliver)
        };
        self.phase = Phase::Asking {
            deliver,
            since_ns: now_ns,
            until_ns: now_ns.saturating_add(self.timeouts.answer_ns),
        };
    }

    /// Handles the origin's response to a consumer or stream info request.
    pub fn answer(&mut self, now_ns: i64, headers: &[u8], payload: &[u8]) {
        let Phase::Asking {
            deliver, since_ns, ..
        } = &self.phase
        else {
            return;
        };
        let deliver = deliver.clone();
        self.timeouts.answered(now_ns - since_ns);
        let outcome = match deliver {
            _ if has_no_responders(headers) => {
                return self.undelivered(now_ns);
            }
            Some(deliver) => self.read_agreement(now_ns, deliver, headers, payload),
            None => Info::read(payload).and_then(|info| self.read_info(now_ns, &info)),
        };
        if let Err(error) = outcome {
            if self.history.prefers_lineage_again() {
                self.origin = Knowledge::default();
            }
            self.error = Some(error);
            self.retry(now_ns);
        }
    }

    /// Handles a request that had no responders.
    pub fn undelivered(&mut self, now_ns: i64) {
        match self.phase {
            Phase::Asking { deliver: None, .. } => {
                // Continue without stream info, because an account may import only the consumer API.
                self.origin.has_info = true;
                self.phase = Phase::Waiting { until_ns: now_ns };
            }
            Phase::Asking { .. } if self.setup.is_external() => self.lose_link(now_ns),
            // A starting server opens its streams before it serves the API.
            Phase::Asking { .. } => self.retry(now_ns),
            _ => {}
        }
    }

    /// Handles the loss or replacement of the link to an external origin's API.
    pub fn link_changed(&mut self, now_ns: i64, is_reachable: bool) {
        self.timeouts.link_changed();
        let until_ns = match self.phase {
            _ if !is_reachable => return self.lose_link(now_ns),
            Phase::Following { .. } if self.ping.is_some() || self.is_pausing() => {
                return self.wake_at(now_ns);
            }
            Phase::Following { .. } => return,
            Phase::Waiting { .. } => now_ns,
            // The request may have been sent over a dead link, so retry soon. Its response is accepted until then.
            Phase::Asking {
                ref mut until_ns, ..
            } => {
                *until_ns = now_ns.saturating_add(RETRY_NS.0).min(*until_ns);
                self.retries.count = 0;
                return;
            }
        };
        self.retries.count = 0;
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

    /// Schedules a retry after losing contact with the origin. Only an external origin reports an error, because within
    /// one JetStream system the cause is a failover.
    pub(super) fn lose(&mut self, now_ns: i64, reason: &str) {
        if self.setup.is_external() {
            self.error = Some(self.failure(reason));
        }
        self.retry(now_ns);
    }

    pub(super) fn failure(&self, reason: impl std::fmt::Display) -> ApiError {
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
        let lineage = Lineage::from_headers(headers);
        if let Some(lineage) = &lineage {
            let continuation = self.history.follow_lineage(&self.setup.source, lineage);
            let continuation = continuation.map_err(|divergence| self.failure(divergence))?;
            if continuation.is_related {
                self.origin = Knowledge::default();
            }
            if continuation.has_moved {
                self.phase = Phase::Waiting { until_ns: now_ns };
                return Ok(());
            }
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
            // The consumer that was just created has no subscriber, so it delivers nothing and expires.
            self.origin.is_legacy = true;
            return self.ask_for_info(now_ns, ApiError::REQUIRED_API_LEVEL);
        }
        if identity.is_empty() {
            if self.setup.is_external() && !self.origin.has_info {
                return self.ask_for_info(now_ns, ApiError::REQUIRED_API_LEVEL);
            }
        } else if self.history.accept_identity(&identity) {
            self.origin = Knowledge::default();
        } else {
            return self.replaced(
                now_ns,
                ApiError::consumer_stream_identity_mismatch(identity),
            );
        }
        self.history.accept_lineage(lineage);
        if agreement.num_pending > 0 {
            self.history.set_known_seq(
                agreement
                    .delivered_seq
                    .saturating_add(agreement.num_pending),
            );
        }
        self.flow.is_acknowledging = agreement.is_acknowledging;
        self.gaps.watch = Watch::new(self.expected_after(agreement.is_filtered), &agreement);
        self.phase = Phase::Following {
            deliver,
            consumer_seq: 0,
            silent_at_ns: now_ns.saturating_add(self.timeouts.silence_ns),
        };
        self.history.cursor.lag = agreement.num_pending;
        // Keep the error until the origin's messages show that its history no longer diverges.
        let is_refused = self.history.has_forked() || self.error == Some(self.diverged());
        self.error = (is_refused && self.history.is_in_doubt()).then(|| self.diverged());
        if self.history.cursor.lag == 0 {
            self.history.settle_owed();
        }
        self.last_heard_ns = Some(now_ns);
        Ok(())
    }

    /// The sequence after which a missing message is a gap; `None` if the copy starts with whatever the origin has.
    fn expected_after(&self, is_filtered: bool) -> Option<u64> {
        let source = &self.setup.source;
        let seq = self.history.cursor.handed.seq;
        let is_known = match seq.max(self.history.replaced_seq()) {
            0 => self.gaps.is_logged && source.opt_start_time.is_none(),
            // A backup or an earlier release may have set a filtered source's position to its last stored message,
            // which is too low for gap detection.
            _ => self.gaps.is_logged || self.setup.is_mirror || !is_filtered,
        };
        is_known.then(|| seq.max(source.opt_start_seq.saturating_sub(1)))
    }

    /// Handles the origin's response to a [`Send::Probe`].
    pub fn probed(&mut self, headers: &[u8], payload: &[u8]) {
        if has_no_responders(headers) {
            self.probe_undelivered();
        } else if let Ok(info) = Info::read(payload) {
            self.gaps.watch.settle(&info, self.history.replaced_seq());
        }
    }

    /// Handles a [`Send::Probe`] that had no responders, which happens if an account imports only the consumer API.
    pub fn probe_undelivered(&mut self) {
        self.gaps.watch.give_up();
    }

    /// Requests the origin's stream info next, or fails with `error` if this attempt has already fetched it.
    fn ask_for_info(&mut self, now_ns: i64, error: ApiError) -> Result<(), ApiError> {
        self.origin.needs_info = true;
        if self.origin.has_info {
            return Err(error);
        }
        self.phase = Phase::Waiting { until_ns: now_ns };
        Ok(())
    }

    /// Handles an origin that was replaced by another stream of the same name.
    fn replaced(&mut self, now_ns: i64, error: ApiError) -> Result<(), ApiError> {
        let can_compare_times = !self.setup.is_external() && !self.origin.has_info;
        match (
            self.history.note_new_identity(can_compare_times),
            self.setup.is_mirror,
        ) {
            (true, true) => self.ask_for_info(now_ns, self.failure(Divergence::Recreated)),
            (true, false) => self.ask_for_info(now_ns, error),
            (false, _) => Err(error),
        }
    }

    fn read_info(&mut self, now_ns: i64, info: &Info) -> Result<(), ApiError> {
        self.origin.is_legacy &= !info.supports_sourcing();
        if self.origin.is_legacy && info.removes_what_is_read() {
            return Err(self.failure(UNSAFE));
        }
        let is_in_doubt = self.history.follow_info(&self.setup, info);
        if is_in_doubt.map_err(|divergence| self.failure(divergence))? {
            self.error = self.history.has_forked().then(|| self.diverged());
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
