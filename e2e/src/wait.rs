//! Waiting for something to become true, with a deadline.

use std::fmt::Debug;
use std::time::{Duration, Instant};

/// How long anything may take on a busy machine before a test gives up.
pub const DEADLINE: Duration = Duration::from_secs(60);
/// Time between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Polls until `poll` succeeds. Panics with `what` and the last failure after [`DEADLINE`].
pub async fn until<T, E: Debug>(what: &str, poll: impl AsyncFnMut() -> Result<T, E>) -> T {
    within(DEADLINE, POLL_INTERVAL, what, poll).await
}

/// The same with another deadline and interval.
pub async fn within<T, E: Debug>(
    deadline: Duration,
    interval: Duration,
    what: &str,
    mut poll: impl AsyncFnMut() -> Result<T, E>,
) -> T {
    let start = Instant::now();
    let mut failure = "no answer".to_owned();
    loop {
        let left = deadline.saturating_sub(start.elapsed());
        match tokio::time::timeout(left, poll()).await {
            Ok(Ok(found)) => return found,
            Ok(Err(error)) => failure = format!("{error:?}"),
            Err(_) => {}
        }
        let waited = start.elapsed();
        assert!(waited < deadline, "{what}: {failure} after {waited:?}");
        tokio::time::sleep(interval).await;
    }
}

/// A duration of a test that runs under load, multiplied by the variable `WEIR_E2E_SCALE`
/// (a number, 1 unless set), for longer runs.
pub fn scaled(duration: Duration) -> Duration {
    let scale = std::env::var("WEIR_E2E_SCALE")
        .ok()
        .map(|scale| scale.parse().expect("WEIR_E2E_SCALE is a number"));
    duration.mul_f64(scale.unwrap_or(1.0))
}
