//! The Cluster's `logins` and `tokenLogin` for `weir up`: a file that all brokers include.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Context as _;
use api::{ResourceId, SecretKeyRef};
use reconcile::logins::{Logins, Stored};
use reconcile::{Directory, Entry, KeyStore as _, Secret};

use crate::manifests::{Manifests, Name};
use crate::private_file::write_private;

/// In the data directory.
pub const FILE: &str = "logins.conf";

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

    /// Describes the entries that were left out.
    pub fn problems(&self) -> &[String] {
        self.written.as_ref().map_or(&[], |logins| &logins.problems)
    }

    /// Returns whether the file has changed.
    pub async fn update(
        &mut self,
        manifests: &Manifests,
        keys: &Directory,
    ) -> anyhow::Result<bool> {
        let wanted = &manifests.logins;
        let (mut secrets, mut users) = (BTreeMap::new(), BTreeMap::new());
        for login in &wanted.logins {
            if let Some(points) = login.secret() {
                secrets.insert(points, secret(manifests, points, keys).await);
            }
            let user = login.user(&wanted.namespace);
            let entry = Entry::UserCreds {
                namespace: user.namespace.clone(),
                name: user.name.clone(),
            };
            let missing = format!("{user} does not exist or has no password");
            users.insert(user, load(keys, &entry, missing).await);
        }
        let stored = |points: &SecretKeyRef| secrets[points].clone();
        let creds = |user: &ResourceId| users[user].clone();
        let mut logins = Logins::resolve(&wanted.logins, &wanted.namespace, stored, creds);
        let issuers = manifests.set.issuers.config(None, None);
        let of_logins = logins.statement.as_ref().map_or("", |text| text.expose());
        logins.statement = Some(Secret::new(format!("{of_logins}{}", issuers.statement)));
        logins.problems.extend(issuers.problems);
        let has_changed = self
            .written
            .as_ref()
            .is_none_or(|written| written.statement != logins.statement);
        if has_changed {
            let text = logins.statement.as_ref().map_or("", |text| text.expose());
            // Replace the file atomically, because a broker may be reading it.
            let next = self.path.with_extension("next");
            let written =
                write_private(&next, text).and_then(|()| std::fs::rename(&next, &self.path));
            written.with_context(|| format!("cannot write {}", self.path.display()))?;
        }
        self.written = Some(logins);
        Ok(has_changed)
    }
}

/// Reads a value from a Secret in the manifests, or else from a file.
async fn secret(manifests: &Manifests, points: &SecretKeyRef, keys: &Directory) -> Stored {
    let SecretKeyRef { name, key } = points.clone();
    let namespace = manifests.logins.namespace.clone();
    let id = Name { namespace, name };
    let bytes = manifests
        .secrets
        .get(&id)
        .and_then(|entries| entries.get(&key));
    if let Some(bytes) = bytes {
        let text = std::str::from_utf8(bytes).map(Secret::new);
        return text.map_err(|_| format!("key {key} of Secret {id} is not UTF-8"));
    }
    let lack = format!("add Secret {id} with the key {key}");
    let Name { namespace, name } = id;
    let entry = Entry::Given {
        namespace,
        name,
        key,
    };
    let missing = format!("{lack}, or write the file {}", keys.place(&entry));
    load(keys, &entry, missing).await
}

async fn load(keys: &Directory, entry: &Entry, missing: String) -> Stored {
    let found = keys.load(entry).await;
    found.map_err(|error| error.to_string())?.ok_or(missing)
}
