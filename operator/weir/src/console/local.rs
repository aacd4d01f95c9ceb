//! The console of `weir up`, which has the keys of all accounts.

use std::sync::Arc;

use api::Resource;
use console::Console;
use identity::nkey::KeyPair;
use reconcile::{Caller, Directory, Entry, KeyStore as _, ResourceSet, Roots, Servers};

use super::{console_login, start};

pub struct Local {
    console: Console,
    servers: Arc<Servers>,
}

impl Local {
    pub async fn start(
        port: Option<u16>,
        servers: Servers,
        roots: &Roots,
    ) -> anyhow::Result<Local> {
        let servers = Arc::new(servers);
        let system = Caller::Account(Box::new(roots.system_account().clone()));
        let console = start(port, Ok(console_login(&servers, system, None))).await?;
        Ok(Local { console, servers })
    }

    pub fn url(&self) -> &str {
        self.console.url()
    }

    /// Offers the Accounts that have a key. Reconciliation reports those that have none.
    pub async fn show(&self, set: &ResourceSet, keys: &Directory) {
        let mut logins = Vec::new();
        for resource in set.iter() {
            let Resource::Account(account) = resource else {
                continue;
            };
            let id = resource.id();
            let title = super::account_title(&id.namespace, &id.name, "default");
            let entry = match account.spec.key_secret_ref.clone() {
                Some(given) => Entry::Given {
                    namespace: id.namespace,
                    name: given.name,
                    key: given.key,
                },
                None => Entry::AccountSeed {
                    namespace: id.namespace,
                    name: id.name,
                },
            };
            if let Ok(Some(seed)) = keys.load(&entry).await
                && let Ok(key) = KeyPair::from_seed(seed.expose().trim())
            {
                let caller = Caller::Account(Box::new(key));
                logins.push((title, console_login(&self.servers, caller, None)));
            }
        }
        self.console.set_accounts(logins);
    }
}
