//! Responds to changes once they are stored, while later requests take effect.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{ClaimsService, NOT_STORED};

/// A change that is in effect.
pub struct Change {
    /// The accounts that must be stored before the change is confirmed.
    pub accounts: Vec<String>,
    /// The account that the response names, if any.
    pub label: String,
    /// The message of a confirmation.
    pub success: String,
    /// The start of an error's description.
    pub failure: String,
}

/// A change whose requester waits for the response.
pub struct Unconfirmed {
    pub change: Change,
    pub reply: Bytes,
    pub made_at: Instant,
}

impl ClaimsService {
    pub(super) async fn confirm_changes(self: Arc<Self>, mut queue: mpsc::Receiver<Unconfirmed>) {
        while let Some(unconfirmed) = queue.recv().await {
            let saved = self.save(&unconfirmed).await;
            self.conclude(unconfirmed, saved);
        }
    }

    async fn save(&self, unconfirmed: &Unconfirmed) -> anyhow::Result<()> {
        for account in &unconfirmed.change.accounts {
            self.resolver.save(account, unconfirmed.made_at).await?;
        }
        Ok(())
    }

    /// Responds with whether the change is stored.
    pub(super) fn conclude(&self, unconfirmed: Unconfirmed, saved: anyhow::Result<()>) {
        let Change {
            label,
            success,
            failure,
            ..
        } = unconfirmed.change;
        let outcome = match saved {
            Ok(()) => Ok((label, success)),
            Err(error) => Err((label, format!("{failure} - {NOT_STORED}: {error:#}"))),
        };
        self.report(&unconfirmed.reply, outcome);
    }
}
