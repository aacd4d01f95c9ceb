//! Ends the deliveries whose grant has been withdrawn.

use std::{collections::BTreeMap, sync::Arc};

use wire::{Field, withdrawn_pulls};

use super::{NoTrace, consumer_access::Consumer, deliver};
use crate::{
    batch,
    model::{
        account::Account,
        delivery::Origin,
        imports::ServiceLink,
        message::Message,
        pending::PendingResponse,
        subscription::{Sub, Target},
    },
};

impl Account {
    /// Ends the pending responses that no import covers any more. The caller holds the lock of the sharing definitions,
    /// because this locks an account's links while it holds the table of responses.
    pub(crate) fn recheck_responses(self: &Arc<Self>) {
        self.end_responses(&|expected: &PendingResponse| {
            let (importer, exporter) = match expected.is_reverse {
                true => (self, &expected.account),
                false => (&expected.account, self),
            };
            let links = importer.links.lock();
            !links.covers(exporter.name(), &expected.request)
        });
    }

    /// Ends pending responses, and the pulls that they answer. A leader on another server would otherwise go on
    /// delivering to those, because it sees interest in all of this table's reply subjects.
    fn end_responses(self: &Arc<Self>, ends: &dyn Fn(&PendingResponse) -> bool) {
        let Some(responses) = self.response_table.get() else {
            return;
        };
        let ended = responses.table.lock().remove_if(ends);
        let mut by_subject: BTreeMap<Vec<u8>, Vec<Vec<u8>>> = BTreeMap::new();
        for (token, expected) in ended {
            let mapped = self.mapped(&expected.request);
            let subject = mapped.unwrap_or_else(|| expected.request.to_vec());
            if expected.is_reverse || pull_subject(&subject).is_none() {
                continue;
            }
            let reply = match expected.measure.is_some() {
                true => responses.measured_subject(token),
                false => responses.subject(token),
            };
            by_subject.entry(subject).or_default().push(reply);
        }
        for (subject, replies) in by_subject {
            self.end_pulls(&subject, &replies);
        }
    }

    /// Ends the pulls that were sent to `subject`, which is mapped already, with exactly one of these reply subjects.
    fn end_pulls(self: &Arc<Self>, subject: &[u8], replies: &[Vec<u8>]) {
        for sub in self.matches(subject).plain() {
            if let Target::Service(link) = &sub.target {
                self.end_imported_pulls(link, subject, replies);
            }
        }
        if let Some(pull_subject) = pull_subject(subject) {
            self.send_notices(&pull_subject, replies);
        }
    }

    /// Reports to its consumer that the delivery with this ack subject, which was sent to `destination`, was refused.
    pub(super) fn report_refusal(self: &Arc<Self>, ack_subject: &[u8], destination: &[u8]) {
        self.send_notices(ack_subject, &[destination.to_vec()]);
    }

    fn send_notices(self: &Arc<Self>, subject: &[u8], replies: &[Vec<u8>]) {
        let mut matches = self.matches(subject);
        matches.retain_plain(|sub: &Sub| !matches!(sub.target, Target::Service(_)));
        let Some(subject) = Field::new(subject) else {
            return;
        };
        for chunk in replies.chunks(withdrawn_pulls::REPLIES_MAX) {
            let body = withdrawn_pulls::encode(chunk);
            let notice = Message {
                account: self,
                subject,
                shown: None,
                reply: Field::new(withdrawn_pulls::REPLY),
                header_len: 0,
                body: &body,
                origin: Origin::SYSTEM,
                chain: None,
                relayed: None,
                export: None,
            };
            batch::run(|| deliver(&notice, &matches, NoTrace));
        }
    }

    /// The exporting account knows these pulls by the reply subjects of their pending responses.
    fn end_imported_pulls(
        self: &Arc<Self>,
        link: &ServiceLink,
        subject: &[u8],
        replies: &[Vec<u8>],
    ) {
        let request = match &link.renaming {
            None => Some(subject.to_vec()),
            Some(renaming) => renaming.undo(subject),
        };
        let Some(request) = request else {
            return;
        };
        link.exporter.end_responses(&|expected: &PendingResponse| {
            Arc::ptr_eq(&expected.account, self)
                && expected.request[..] == request[..]
                && replies.iter().any(|reply| reply[..] == expected.reply[..])
        });
    }
}

/// The subject on which a consumer takes pulls, if a request may have opened one. An ack does so with `+NXT`.
fn pull_subject(request: &[u8]) -> Option<Vec<u8>> {
    match withdrawn_pulls::is_pull(request) {
        true => Some(request.to_vec()),
        false => Consumer::of(request, false).map(|consumer| consumer.pull_subject()),
    }
}
