//! The trusted token issuers of a running server, and the tasks that keep their keys current.
//!
//! A login never fetches keys. One that no known key verifies may wake the source's task, which pauses after every refresh, so a
//! reconnect storm costs the issuer one refresh per [`PAUSE`].

mod source;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anyhow::Context;
use identity::token::{Issuer, KeySet};
use monitor::TokenIssuerStats;
use settings::options::TokenIssuer;
use sockets::Hub;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use self::source::Source;

/// The least time between two refreshes of one source, unless its interval is shorter.
const PAUSE: Duration = Duration::from_secs(5);
/// The longest time until a failed refresh is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// How long a login waits for a refresh. Shorter than the default authentication timeout.
const LOGIN_WAIT: Duration = Duration::from_millis(1500);

/// Replaced as a whole on reload. Issuers with the same key options share a refresher, also with their predecessors.
#[derive(Default)]
pub struct TokenIssuers(Vec<(TokenIssuer, Arc<Refresher>)>);

/// Owns the task that refreshes one source.
struct Refresher {
    state: Arc<State>,
    task: OnceLock<JoinHandle<()>>,
}

struct State {
    source: Source,
    wanted: Notify,
    /// True from the end of a refresh until the next one may begin.
    is_pausing: watch::Sender<bool>,
}

impl TokenIssuers {
    /// Reads the keys that are in the configuration or in files. Contacts no other host.
    pub fn new(configured: &[TokenIssuer], previous: &TokenIssuers) -> anyhow::Result<Self> {
        let mut issuers: Vec<(TokenIssuer, Arc<Refresher>)> = Vec::new();
        for issuer in configured {
            let mut known = previous.0.iter().chain(&issuers);
            let refresher = match known.find(|(other, _)| other.keys == issuer.keys) {
                Some((_, refresher)) => refresher.clone(),
                None => {
                    let source = Source::open(&issuer.keys)
                        .with_context(|| format!("token issuer {:?}", issuer.name))?;
                    // Start with the keys that were last fetched from the same source, because the provider may be
                    // down.
                    let mut former = previous.0.iter();
                    if let Some((_, former)) =
                        former.find(|(it, _)| it.keys.source == issuer.keys.source)
                    {
                        source.inherit_keys(&former.state.source);
                    }
                    Arc::new(Refresher::new(source))
                }
            };
            issuers.push((issuer.clone(), refresher));
        }
        Ok(TokenIssuers(issuers))
    }

    /// Starts refreshing new sources, and has the others read their key files again. Connections of `hub` end when
    /// their token's key is withdrawn.
    pub fn start(&self, hub: &Arc<Hub>) {
        let hub = Arc::downgrade(hub);
        for (_, refresher) in &self.0 {
            let state = &refresher.state;
            if refresher.task.get().is_some() {
                let earlier = state.source.keys.get();
                state.source.reread_file();
                state.enforce_withdrawals(&earlier, &hub);
            } else if state.source.can_change() {
                let start = || task_cpu::spawn("resolver", state.clone().run(hub.clone()));
                refresher.task.get_or_init(start);
            }
        }
    }

    /// The issuers for the authentication rules.
    pub fn rules(&self) -> Vec<Issuer> {
        let seconds = |duration: Duration| i64::try_from(duration.as_secs()).unwrap_or(i64::MAX);
        let rule = |(issuer, refresher): &(TokenIssuer, Arc<Refresher>)| Issuer {
            name: issuer.name.clone(),
            issuer: issuer.issuer.clone(),
            audience: issuer.audience.clone(),
            keys: refresher.state.source.keys.clone(),
            max_lifetime_s: seconds(issuer.max_token_lifetime),
            max_session_s: issuer.max_session_age.map(seconds),
        };
        self.0.iter().map(rule).collect()
    }

    /// Requests a refresh of an issuer's keys, and waits for it. Returns at once if the refresher is in its pause after
    /// the last refresh.
    pub async fn request_refresh(&self, name: &str) {
        let found = self.0.iter().find(|(issuer, _)| issuer.name == name);
        let Some((_, refresher)) = found.filter(|(_, it)| it.task.get().is_some()) else {
            return;
        };
        let mut is_pausing = refresher.state.is_pausing.subscribe();
        let must_wait = !*is_pausing.borrow_and_update();
        refresher.state.wanted.notify_one();
        if must_wait {
            timeout(LOGIN_WAIT, is_pausing.changed()).await.ok();
        }
    }

    pub fn stats(&self) -> Vec<TokenIssuerStats> {
        let stats = |(issuer, refresher): &(TokenIssuer, Arc<Refresher>)| {
            let source = &refresher.state.source;
            TokenIssuerStats {
                name: issuer.name.clone(),
                keys: source.keys.get().usable().unwrap_or(0),
                error: source.error(),
            }
        };
        self.0.iter().map(stats).collect()
    }
}

impl Refresher {
    fn new(source: Source) -> Refresher {
        Refresher {
            state: Arc::new(State {
                source,
                wanted: Notify::new(),
                is_pausing: watch::Sender::new(false),
            }),
            task: OnceLock::new(),
        }
    }
}

impl Drop for Refresher {
    fn drop(&mut self) {
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }
}

impl State {
    async fn run(self: Arc<Self>, hub: Weak<Hub>) {
        let interval = self.source.refresh_interval();
        let pause = PAUSE.min(interval);
        loop {
            let earlier = self.source.keys.get();
            self.source.refresh().await;
            self.enforce_withdrawals(&earlier, &hub);
            let next = match self.source.error() {
                Some(_) => interval.min(RETRY_INTERVAL),
                None => interval,
            };
            self.is_pausing.send_replace(true);
            sleep(pause).await;
            self.is_pausing.send_replace(false);
            timeout(next - pause, self.wanted.notified()).await.ok();
        }
    }

    /// Ends the sessions whose key the source has withdrawn since it had the `earlier` keys.
    fn enforce_withdrawals(&self, earlier: &KeySet, hub: &Weak<Hub>) {
        if self.source.keys.get().withdraws_more_than(earlier)
            && let Some(hub) = hub.upgrade()
        {
            hub.reauthenticate_token_logins();
        }
    }
}
