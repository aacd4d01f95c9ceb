//! How many messages an AMQP sink has in flight.
//!
//! A full queue rejects one message and may accept the next, which reorders them. So the window opens slowly, and is one
//! message for a while after a rejection.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

const CONFIRMS_PER_STEP: usize = 16;
const HOLD_AFTER_REJECTION: Duration = Duration::from_secs(60);

/// It outlives the sink.
#[derive(Clone, Default)]
pub struct Window(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    confirmed: usize,
    rejected: Option<Instant>,
}

impl Window {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn size(&self, limit: usize) -> usize {
        limit.min(1 + self.lock().confirmed / CONFIRMS_PER_STEP)
    }

    pub fn confirmed(&self) {
        let mut state = self.lock();
        state
            .rejected
            .take_if(|at| at.elapsed() >= HOLD_AFTER_REJECTION);
        if state.rejected.is_none() {
            state.confirmed = state.confirmed.saturating_add(1);
        }
    }

    pub fn rejected(&self) {
        *self.lock() = State {
            confirmed: 0,
            rejected: Some(Instant::now()),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn after_a_rejection_messages_go_one_at_a_time() {
        let window = Window::default();
        let after_160 = || {
            (0..160).for_each(|_| window.confirmed());
            window.size(16)
        };
        assert_eq!([window.size(16), after_160(), after_160()], [1, 11, 16]);
        window.rejected();
        assert_eq!(after_160(), 1);
        tokio::time::sleep(HOLD_AFTER_REJECTION).await;
        assert_eq!(after_160(), 11);
    }
}
