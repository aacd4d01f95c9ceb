//! Keeps clients off the subjects that are [`reserved`] for servers.

use std::sync::Arc;

use routing::{reserved, trace::Trace};
use wire::Error;

use super::Session;

impl Session {
    pub(super) fn is_for_servers(&self, subject: &[u8]) -> bool {
        let is_system = self
            .account
            .as_ref()
            .is_some_and(|account| account.name() == self.hub.options().system_account);
        reserved::is_closed_to_clients(subject)
            && !(is_system && subject.starts_with(reserved::CONSENSUS))
    }

    #[cold]
    pub(super) fn refuse_reply(&self, reply: &[u8], trace: Option<&Arc<Trace>>) {
        let reply = String::from_utf8_lossy(reply).into_owned();
        let error = Error::ReplyDenied { reply };
        if let Some(trace) = trace {
            trace.refused(error.text().unwrap_or_default());
        }
        self.complain(&error);
    }
}
