//! Servers that share the system account tell each other the clients and leafnodes of accounts that limit them: a
//! limit counts those of all servers.
//!
//! Each server listens for accounts with a limit only, and tells who listens.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub::{Delivery, RouteEvent};
use serde::Deserialize;
use tokio::sync::mpsc;

use super::servers::{self, Listening};
use super::{Shared, events};

/// How often accounts are looked for whose limit is new or gone.
const ACCOUNTS_INTERVAL: Duration = Duration::from_secs(1);
/// Numbers that wait to be taken in. What is lost comes again.
const MAX_NEWS: usize = 4096;

enum News {
    Clients {
        account: String,
        server_id: String,
        count: usize,
        leafnodes: usize,
    },
    /// Somebody may have begun to listen for this account.
    Asked(String),
    Gone {
        server_id: String,
    },
}

/// What another server says of an account.
#[derive(Deserialize)]
struct Told {
    server: Server,
    acc: String,
    conns: usize,
    #[serde(default)]
    leafnodes: usize,
}

#[derive(Deserialize)]
struct Server {
    id: String,
}

/// Counts the clients of limited accounts on the other servers.
pub async fn count(shared: Arc<Shared>) {
    let (sender, mut news) = mpsc::channel(MAX_NEWS);
    let gone = sender.clone();
    shared
        .hub
        .routes
        .on_change(Arc::new(move |event: &RouteEvent| {
            if !event.up {
                let server_id = event.server_id.clone();
                gone.try_send(News::Gone { server_id }).ok();
            }
        }));
    let mut followed = BTreeMap::new();
    let mut ticks = tokio::time::interval(ACCOUNTS_INTERVAL);
    loop {
        tokio::select! {
            _ = ticks.tick() => follow_limited(&shared, &sender, &mut followed),
            Some(news) = news.recv() => take_in(&shared, news),
        }
    }
}

/// Listens for the accounts that have a limit now.
fn follow_limited(
    shared: &Shared,
    sender: &mpsc::Sender<News>,
    followed: &mut BTreeMap<String, Listening>,
) {
    let mut accounts = shared.hub.router.accounts();
    let has_peers = shared.hub.routes.options().is_some() || shared.may_have_links();
    accounts.retain(|account| {
        let limits = account.limits();
        has_peers && (limits.max_connections >= 0 || limits.max_leafnodes >= 0)
    });
    let names: BTreeSet<&str> = accounts.iter().map(|account| account.name()).collect();
    followed.retain(|account, _| names.contains(account.as_str()));
    for name in names {
        if !followed.contains_key(name) {
            followed.insert(name.to_owned(), follow(shared, sender, name));
        }
    }
}

fn follow(shared: &Shared, sender: &mpsc::Sender<News>, account: &str) -> Listening {
    let subject = events::connections_subject(account);
    let (heard, asked, name) = (sender.clone(), sender.clone(), account.to_owned());
    let here = shared.hub.shared.options().server.server_id.clone();
    let hear = move |delivery: &Delivery<'_>| {
        let told = serde_json::from_slice::<Told>(delivery.payload()).ok();
        if let Some(told) = told.filter(|told| told.server.id != here) {
            let news = News::Clients {
                account: told.acc,
                server_id: told.server.id,
                count: told.conns,
                leafnodes: told.leafnodes,
            };
            heard.try_send(news).ok();
        }
    };
    let ask = move || {
        asked.try_send(News::Asked(name.clone())).ok();
    };
    Listening::new(shared, &subject, Arc::new(hear), (&subject, Arc::new(ask)))
}

fn take_in(shared: &Shared, news: News) {
    match news {
        News::Clients {
            account,
            server_id,
            count,
            leafnodes,
        } => {
            // The count must expire with its server, even if that never sends a heartbeat.
            if shared.may_have_links() {
                shared.sources.servers.hear(&server_id, Instant::now());
            }
            shared.hub.set_remote_clients(&account, &server_id, count);
            shared
                .hub
                .set_remote_leafnodes(&account, &server_id, leafnodes);
        }
        News::Asked(account) => events::tell_account(shared, &account),
        News::Gone { server_id } => servers::forget(shared, &server_id),
    }
}
