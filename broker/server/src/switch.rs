//! Turns JetStream on and off: at start-up, at shutdown, and on reloads.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::bail;
use engine::verdict::Verdict;
use engine::{Running, ShutdownGuard};
use settings::Options;
use settings::options::Cipher;
use sockets::{Hub, JetStreamInfo};
use tokio::sync::{Mutex, watch};

use crate::jetstream::{DefaultStore, JetStream, Started, federate};
use crate::links::Superseded;
use crate::old_store::OldStore;
use crate::store_location::StoreLocation;
use crate::{accounts, bootstrap};

/// How long tasks and readers of a JetStream that was turned off may keep its files open.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// JetStream of this server, if it is on.
pub struct Switch {
    hub: Arc<Hub>,
    /// Publishes the engine to the other parts of the server.
    running: Running,
    /// Whether the last attempt to turn it on failed.
    has_failed: AtomicBool,
    /// The verdict on the store, if that is why.
    refusal: parking_lot::Mutex<Option<Verdict>>,
    /// What an import of nats-server's store is doing, until it is done.
    import_status: parking_lot::Mutex<Option<String>>,
    superseded: Superseded,
    /// The store that keeps it off until a quorum has been upgraded.
    waiting: watch::Sender<Option<OldStore>>,
    /// Locked while it is being turned on or off.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    jetstream: Option<JetStream>,
    /// Tracks the tasks and readers of the previous engine.
    shutdown_guard: ShutdownGuard,
    /// The server is shutting down.
    is_shut_down: bool,
    /// Kept while JetStream is off, so that it comes back with the same store.
    default_store: Option<DefaultStore>,
}

impl State {
    fn store_dir(&mut self, options: &Options, is_importing: bool) -> anyhow::Result<PathBuf> {
        let dir = options.jetstream.data_dir(&std::env::temp_dir());
        if let Some(imported) = StoreLocation::of(&dir)?.resolve(options, is_importing)? {
            return Ok(imported);
        }
        if options.jetstream.store_dir.is_some() {
            return Ok(dir);
        }
        let store = match self.default_store.take() {
            Some(store) => store,
            None => DefaultStore::claim(&dir, options.server_name.as_deref())?,
        };
        Ok(self.default_store.insert(store).dir.clone())
    }
}

impl Switch {
    /// Starts with JetStream off. `running` holds the engine while it is on.
    pub fn new(hub: &Arc<Hub>, running: Running) -> Switch {
        Switch {
            hub: hub.clone(),
            running,
            has_failed: AtomicBool::new(false),
            refusal: Default::default(),
            import_status: Default::default(),
            superseded: Superseded::default(),
            waiting: watch::Sender::default(),
            state: Mutex::default(),
        }
    }

    pub fn running(&self) -> &Running {
        &self.running
    }

    pub fn import_status(&self) -> Option<String> {
        self.import_status.lock().clone()
    }

    /// Sets or clears the import status. While it is set, the store of an unfinished import may be opened, and the
    /// server reports as unhealthy.
    pub fn set_import_status(&self, status: Option<&str>) {
        *self.import_status.lock() = status.map(str::to_owned);
    }

    /// Whether JetStream should be on and is not.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// The verdict that keeps JetStream off, if there is one.
    pub fn refusal(&self) -> Option<Verdict> {
        self.refusal.lock().clone().filter(|_| self.has_failed())
    }

    /// Explains what JetStream waits for, if its store is from an older release.
    pub fn awaited_upgrade(&self) -> Option<String> {
        let waiting = self.waiting.borrow();
        Some(waiting.as_ref()?.explain(&self.hub.routes.peers()))
    }

    /// Returns when a store that has been waiting may be opened. Turn JetStream on then.
    pub async fn quorum_is_upgraded(&self) {
        let mut changes = self.waiting.subscribe();
        loop {
            let waiting = changes.borrow_and_update().clone();
            let upgraded = async {
                waiting?.wait(&self.hub).await;
                Some(())
            };
            tokio::select! {
                Some(()) = upgraded => return,
                _ = changes.changed() => {}
            }
        }
    }

    /// Starts JetStream from its store, and enables the configured accounts. Does nothing if it is on.
    ///
    /// # Errors
    /// After an error it stays off, and may be turned on later.
    pub async fn turn_on(&self, options: &Options) -> anyhow::Result<()> {
        let mut state = self.state.lock().await;
        if state.jetstream.is_some() || state.is_shut_down {
            return Ok(());
        }
        self.has_failed.store(true, Ordering::Relaxed);
        // A waiting store's announcement stays until the hello replaces it, because its peers count on it.
        if self.waiting.send_replace(None).is_none() {
            bootstrap::declare_without_jetstream(&self.hub, false);
        }
        if !state.shutdown_guard.are_gone() {
            bail!("store files are still in use from before JetStream was disabled");
        }
        tracing::info!("Starting JetStream");
        let is_importing = self.import_status().is_some();
        let store_dir = state.store_dir(options, is_importing)?;
        let started = JetStream::start(
            options,
            &self.hub,
            store_dir,
            is_importing,
            &self.superseded,
        )
        .await;
        let error = started.as_ref().err();
        *self.refusal.lock() = error.and_then(|error| error.downcast_ref().cloned());
        let jetstream = match started? {
            Started::Running(jetstream) => *jetstream,
            Started::Waiting(store) => {
                store.announce(&self.hub);
                self.waiting.send_replace(Some(store));
                return Ok(());
            }
        };
        log_settings(options, &jetstream);
        accounts::admit(options, &jetstream.engine);
        federate(options, &jetstream.engine);
        self.running.set(Some(jetstream.engine.clone()));
        self.hub.shared.set_jetstream(JetStreamInfo {
            is_on: true,
            domain: options.jetstream.domain.clone().unwrap_or_default(),
        });
        state.jetstream = Some(jetstream);
        self.has_failed.store(false, Ordering::Relaxed);
        Ok(())
    }

    pub fn superseded(&self) -> &Superseded {
        &self.superseded
    }

    /// Whether JetStream must be turned off and on: for a new verdict on its store, or because its store has been waiting.
    pub async fn needs_restart(&self, options: &Options) -> bool {
        let state = self.state.lock().await;
        let jetstream = state.jetstream.as_ref();
        self.waiting.borrow().is_some()
            || jetstream.is_some_and(|jetstream| jetstream.needs_restart(options, &self.superseded))
    }

    /// Announces the domain of a server without JetStream: it decides which API requests cross its leafnode links.
    pub fn announce_domain(&self, options: &Options) {
        let info = JetStreamInfo {
            is_on: false,
            domain: options.jetstream.domain.clone().unwrap_or_default(),
        };
        if self.running.get().is_none() && *self.hub.shared.jetstream() != info {
            self.hub.shared.set_jetstream(info);
        }
    }

    /// Turns JetStream off because the configuration has none, so that a cluster bootstraps without this server.
    pub async fn disable(&self) {
        self.turn_off().await;
        self.waiting.send_replace(None);
        bootstrap::declare_without_jetstream(&self.hub, true);
    }

    /// Stops JetStream, so that it can be turned on again with its data. Does nothing if it is off.
    pub async fn turn_off(&self) {
        self.has_failed.store(false, Ordering::Relaxed);
        let mut state = self.state.lock().await;
        let Some(jetstream) = state.jetstream.take() else {
            return;
        };
        tracing::info!("Initiating JetStream Shutdown...");
        self.hub.shared.set_jetstream(JetStreamInfo {
            is_on: false,
            domain: self.hub.shared.jetstream().domain.clone(),
        });
        self.running.set(None);
        state.shutdown_guard = jetstream.engine.remains();
        jetstream.shutdown().await;
        let gone = tokio::time::timeout(RELEASE_TIMEOUT, state.shutdown_guard.gone());
        match gone.await {
            Ok(()) => tracing::info!("JetStream Shutdown"),
            Err(_) => {
                tracing::warn!("JetStream has stopped, but some of its files are still in use")
            }
        }
    }

    /// Stops JetStream permanently, as quickly as an orderly shutdown allows. It does not wait for a hung disk: whatever
    /// was acknowledged is in the WAL.
    pub async fn shutdown(&self) {
        let mut state = self.state.lock().await;
        state.is_shut_down = true;
        let Some(jetstream) = state.jetstream.take() else {
            return;
        };
        let hung = jetstream.engine.env().disk.hung();
        // It may block its thread.
        let orderly = tokio::spawn(jetstream.shutdown());
        tokio::select! {
            _ = orderly => {}
            () = hung => tracing::error!("the disk is hung; stopping without a checkpoint"),
        }
    }
}

fn log_settings(options: &Options, jetstream: &JetStream) {
    let env = jetstream.engine.env();
    let offer = env.offer();
    tracing::info!("---------------- JETSTREAM ----------------");
    tracing::info!("  Max Memory:      {} bytes", offer.max_memory_bytes);
    tracing::info!("  Max Storage:     {} bytes", offer.max_file_bytes);
    let store_dir = env.options.store_dir.display();
    tracing::info!("  Store Directory: \"{store_dir}\"");
    if !env.options.domain.is_empty() {
        tracing::info!("  Domain:          {}", env.options.domain);
    }
    if options.jetstream.encryption_key.is_some() {
        let cipher = match options.jetstream.cipher {
            None | Some(Cipher::ChaCha) => "ChaCha20-Poly1305",
            Some(Cipher::Aes) => "AES-GCM",
        };
        tracing::info!("  Encryption:      {cipher}");
    }
    if let Some(archive) = &options.jetstream.archive {
        tracing::info!("  Archive:         {}", archive.url);
    }
    tracing::info!("-------------------------------------------");
}

#[cfg(test)]
mod tests;
