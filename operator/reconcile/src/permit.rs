//! The one check before a request that can drop messages. Pure.
//!
//! The functions that update or delete a stream or consumer, or purge an account, take a [`Permit`]. Only [`check`] creates one.

use api::APPROVE_ANNOTATION;

use crate::validate::Approval;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Permit(());

/// What a request would drop.
pub(crate) enum Loss {
    Nothing,
    /// Only what a policy of the resource gives up.
    Requested,
    /// The description of any other loss, and of how to avoid it.
    Unrequested(String),
}

/// `change` is the name that approves the request. The error explains how to do that.
pub(crate) fn check(loss: Loss, change: &str, approval: &Approval) -> Result<Permit, String> {
    match loss {
        Loss::Unrequested(description) if !approval.covers(change) => Err(format!(
            "{description}; to approve only this change, set the annotation {APPROVE_ANNOTATION}: {change}"
        )),
        _ => Ok(Permit(())),
    }
}
