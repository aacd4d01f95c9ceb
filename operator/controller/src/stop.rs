//! The shutdown signal for all tasks.

use tokio::sync::watch;

/// Receives the shutdown signal. Cheap to clone.
#[derive(Clone)]
pub struct Stop(watch::Receiver<bool>);

/// Sends the shutdown signal to all its [`Stop`]s.
pub struct Stopper(watch::Sender<bool>);

pub fn channel() -> (Stopper, Stop) {
    let (sender, receiver) = watch::channel(false);
    (Stopper(sender), Stop(receiver))
}

impl Stop {
    /// Resolves on shutdown, or when the [`Stopper`] is dropped.
    pub async fn wait(mut self) {
        // An error means that the `Stopper` was dropped, which also counts as a shutdown.
        self.0.wait_for(|stop| *stop).await.ok();
    }
}

impl Stopper {
    pub fn stop(&self) {
        self.0.send_replace(true);
    }
}
