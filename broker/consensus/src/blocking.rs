//! Runs slow state machine calls inline or on a blocking thread, as configured.

use crate::stop::Stop;
use crate::{Blocking, MachineError};

/// Runs `call` inline or on the pool of blocking threads, and waits for it.
pub(crate) async fn run<T: Send + 'static>(
    mode: Blocking,
    call: impl FnOnce() -> Result<T, MachineError> + Send + 'static,
) -> Result<T, MachineError> {
    match mode {
        Blocking::Inline => call(),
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
