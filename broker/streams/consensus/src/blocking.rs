//! Runs slow state machine calls inline or on a blocking thread, as configured.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::stop::Stop;
use crate::{Blocking, MachineError};

const HANG_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs `call` inline or on the pool of blocking threads, and waits for it.
pub(crate) async fn run<T: Send + 'static>(
    mode: Blocking,
    call: impl FnOnce() -> Result<T, MachineError> + Send + 'static,
) -> Result<T, MachineError> {
    match mode {
        Blocking::Inline => call(),
        Blocking::InlineUnless(is_hung) => {
            while is_hung.load(Ordering::Relaxed) {
                Box::pin(tokio::time::sleep(HANG_POLL_INTERVAL)).await;
            }
            call()
        }
        Blocking::Threads => match tokio::task::spawn_blocking(call).await {
            Ok(result) => result,
            Err(error) => Err(MachineError::new(error)),
        },
    }
}

/// Like `run`, but under [`Stop::guard`], for the machine of an open group.
pub(crate) async fn run_guarded<T: Send + 'static>(
    mode: Blocking,
    stop: &Stop,
    call: impl FnOnce() -> Result<T, MachineError> + Send + 'static,
) -> Result<T, MachineError> {
    let stop = stop.clone();
    run(mode, move || stop.guard(call)?).await
}
