//! Ends the deliveries whose grant has been withdrawn.

use std::sync::Arc;

use crate::model::{account::Account, pending::PendingResponse};

impl Account {
    /// Ends the pending responses that no import covers any more. The caller holds the lock of the sharing definitions,
    /// because this locks an account's links while it holds the table of responses.
    pub(crate) fn recheck_responses(self: &Arc<Self>) {
        self.end_responses(|expected| {
            let (importer, exporter) = match expected.is_reverse {
                true => (self, &expected.account),
                false => (&expected.account, self),
            };
            let links = importer.links.lock();
            !links.covers(exporter.name(), &expected.request)
        });
    }

    fn end_responses(self: &Arc<Self>, ends: impl Fn(&PendingResponse) -> bool) {
        let Some(responses) = self.response_table.get() else {
            return;
        };
        responses.table.lock().remove_if(ends);
    }
}
