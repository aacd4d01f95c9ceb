//! Detects and breaks loops of leafnode links. A loop exists when an account's loop marker subscription comes back to
//! its own server.
//!
//! The marker comes back on every link of the loop, and on the newest as soon as that link is bound. An older link
//! therefore waits for the marker to be withdrawn, so that a misconfigured remote does not take working links down.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use routing::connection::Connection;
use tokio::time::Instant;
use wire::{CloseReason, Error};

use super::remotes::MISCONFIGURED_DELAY;
use crate::close;

/// A link up to this age closes at once.
const NEW_LINK_AGE: Duration = Duration::from_millis(50);
/// An older link waits for as long as it has existed, up to this limit. Messages keep looping meanwhile.
const WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) struct LoopWatch {
    bound_at: Instant,
    /// The error text, while the peer announces the marker.
    found: Option<Arc<str>>,
}

impl LoopWatch {
    pub fn new() -> LoopWatch {
        LoopWatch {
            bound_at: Instant::now(),
            found: None,
        }
    }

    /// `servers` are the names of both ends. Fails if the link has to close now.
    pub fn marker_returned(
        &mut self,
        connection: &Arc<Connection>,
        account: &str,
        [own, peer]: [&str; 2],
    ) -> Result<(), Error> {
        let text = format!(
            "Loop detected for leafnode account={account:?} between {own:?} and {peer:?}. Delaying attempt to reconnect for {MISCONFIGURED_DELAY:?}"
        );
        let age = self.bound_at.elapsed();
        if age <= NEW_LINK_AGE {
            return Err(refusal(&text));
        }
        if self.found.is_none() {
            let found = Arc::downgrade(self.found.insert(text.into()));
            tokio::spawn(close_later(connection.clone(), found, age.min(WAIT_MAX)));
        }
        Ok(())
    }

    pub fn marker_withdrawn(&mut self) {
        self.found = None;
    }

    /// The error of a link that ends while it is part of a loop.
    pub fn error(&self) -> Option<String> {
        self.found.as_deref().map(str::to_owned)
    }
}

async fn close_later(connection: Arc<Connection>, found: Weak<str>, wait: Duration) {
    tokio::time::sleep(wait).await;
    if let Some(text) = found.upgrade() {
        close::fail(&connection, refusal(&text));
    }
}

fn refusal(text: &str) -> Error {
    Error::LinkRefused {
        text: text.to_owned(),
        reason: CloseReason::ProtocolViolation,
    }
}
