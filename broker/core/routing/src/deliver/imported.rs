//! Delivers a message of an exported stream to a subscriber in the importing account.

use std::sync::Arc;

use wire::Field;

use super::{NoTrace, to_local};
use crate::model::{message::Message, shadows::Shadow, subscription::Sub, trace::Trace};

/// Delivers a message of the exporting account to the importer's subscription, whose shadow is `exported`.
pub(super) fn deliver(
    message: &Message<'_>,
    shadow: &Shadow,
    exported: &Sub,
    trace: Option<&Arc<Trace>>,
) -> bool {
    let (Some(importer), Some(subject)) = (
        shadow.link.importer.upgrade(),
        shadow.link.imported(message),
    ) else {
        return false;
    };
    let Some(subject) = Field::new(&subject) else {
        return false;
    };
    let local = Message {
        account: &importer,
        subject,
        export: Some((message.account, exported)),
        ..*message
    };
    let Some(trace) = trace else {
        return to_local(&local, &shadow.of, NoTrace);
    };
    trace.exported(&importer, &subject);
    if !shadow.link.allow_trace {
        return trace.is_dry_run() || to_local(&local, &shadow.of, NoTrace);
    }
    let delivered = to_local(&local, &shadow.of, Some(trace));
    trace.set_exported_subject(exported.subject());
    delivered
}
