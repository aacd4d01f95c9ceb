//! The Cluster's `logins` for `weir up`: a file that all brokers include.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Context as _;
use api::cluster::Login;
use api::{ResourceId, SecretKeyRef};
use reconcile::logins::{Logins, Stored};
use reconcile::{Directory, Entry, KeyStore as _};

use crate::brokers::write_private;

/// In the data directory.
pub const FILE: &str = "logins.conf";

#[derive(Debug, Default)]
pub struct Wanted {
    /// The Cluster's.
    pub namespace: String,
    pub logins: Vec<Login>,
}

pub struct LoginsFile {
    path: PathBuf,
    written: Option<Logins>,
}

impl LoginsFile {
    pub fn new(path: PathBuf) -> LoginsFile {
        LoginsFile {
            path,
            written: None,
        }
    }

    /// About the entries that are left out.
    pub fn problems(&self) -> &[String] {
        self.written.as_ref().map_or(&[], |logins| &logins.problems)
    }

    /// Returns whether the file has changed.
    pub async fn update(&mut self, wanted: &Wanted, keys: &Directory) -> anyhow::Result<bool> {
        let (mut secrets, mut users) = (BTreeMap::new(), BTreeMap::new());
        for login in &wanted.logins {
            if let Some(points) = login.secret() {
                let entry = Entry::Given {
                    namespace: wanted.namespace.clone(),
                    name: points.name.clone(),
                    key: points.key.clone(),
                };
                let missing = format!("put the secret in the file {}", keys.place(&entry));
                secrets.insert(points, load(keys, &entry, missing).await);
            }
            let user = login.user(&wanted.namespace);
            let entry = Entry::UserCreds {
                namespace: user.namespace.clone(),
                name: user.name.clone(),
            };
            let missing = format!("{user} does not exist or has no password");
            users.insert(user, load(keys, &entry, missing).await);
        }
        let secret = |points: &SecretKeyRef| secrets[points].clone();
        let creds = |user: &ResourceId| users[user].clone();
        let logins = Logins::resolve(&wanted.logins, &wanted.namespace, secret, creds);
        let has_changed = self
            .written
            .as_ref()
            .is_none_or(|written| written.statement != logins.statement);
        if has_changed {
            let text = logins.statement.as_ref().map_or("", |text| text.expose());
            // A broker may be reading it.
            let next = self.path.with_extension("next");
            let written =
                write_private(&next, text).and_then(|()| std::fs::rename(&next, &self.path));
            written.with_context(|| format!("cannot write {}", self.path.display()))?;
        }
        self.written = Some(logins);
        Ok(has_changed)
    }
}

async fn load(keys: &Directory, entry: &Entry, missing: String) -> Stored {
    let found = keys.load(entry).await;
    found.map_err(|error| error.to_string())?.ok_or(missing)
}
