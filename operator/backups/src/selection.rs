//! Compares what backups hold with each other, and with what a restore wants. Pure.

use std::collections::BTreeSet;
use std::fmt;

use crate::format::{Manifest, Missing, Selection, Stream};

const NAMES_SHOWN_MAX: usize = 10;

/// The part of a backup to restore.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// Only this account of the backup.
    pub account: Option<String>,
    /// Only the accounts of these namespaces; all if empty. `""` stands for the accounts whose name has none.
    pub namespaces: Vec<String>,
    pub skipped_accounts: Vec<String>,
    /// All if empty.
    pub streams: Vec<String>,
    pub skipped_streams: Vec<String>,
}

impl Wanted {
    pub(crate) fn has_account(&self, account: &str) -> bool {
        self.account.as_ref().is_none_or(|wanted| wanted == account)
            && self.skipped_accounts.iter().all(|it| it != account)
            && (self.namespaces.is_empty()
                || self.namespaces.iter().any(|it| it == namespace_of(account)))
    }

    fn has_name(&self, name: &String) -> bool {
        (self.streams.is_empty() || self.streams.contains(name))
            && !self.skipped_streams.contains(name)
    }

    pub(crate) fn has_stream(&self, stream: &Stream) -> bool {
        self.has_account(&stream.account) && self.has_name(&stream.name)
    }

    /// The accounts that have streams to restore.
    pub fn accounts_in(&self, manifest: &Manifest) -> BTreeSet<String> {
        let streams = manifest.streams.iter().filter(|it| self.has_stream(it));
        streams.map(|it| it.account.clone()).collect()
    }

    pub(crate) fn is_affected_by(&self, missing: &Missing) -> bool {
        missing.account.iter().all(|it| self.has_account(it))
            && missing.stream.iter().all(|it| self.has_name(it))
    }

    /// The first account, namespace or stream that is wanted by name and has no stream in the backup.
    pub(crate) fn absent_from(&self, manifest: &Manifest) -> Option<String> {
        let streams = || {
            let all = manifest.streams.iter();
            all.filter(|stream| self.has_account(&stream.account))
        };
        if let Some(account) = &self.account
            && streams().next().is_none()
        {
            return Some(format!("stream of account {account}"));
        }
        let mut namespaces = self.namespaces.iter().filter(|it| !it.is_empty());
        if let Some(namespace) =
            namespaces.find(|it| streams().all(|stream| namespace_of(&stream.account) != *it))
        {
            return Some(format!("stream of namespace {namespace}"));
        }
        let mut names = self.streams.iter();
        let name = names.find(|name| streams().all(|stream| stream.name != **name))?;
        Some(format!("stream {name}"))
    }

    /// The named namespaces that have streams in the backup and are not wanted.
    pub(crate) fn other_namespaces<'a>(&self, manifest: &'a Manifest) -> BTreeSet<&'a str> {
        let all = manifest.streams.iter().map(|it| namespace_of(&it.account));
        let is_wanted = |name: &str| self.namespaces.iter().any(|it| it == name);
        all.filter(|name| !self.namespaces.is_empty() && !name.is_empty() && !is_wanted(name))
            .collect()
    }

    /// Clears the parts of a selection that the restore restricts by name, and the keys flag. Backups are compared only
    /// on what remains.
    pub(crate) fn relevant(&self, selection: &Selection) -> Selection {
        let any_account = self.account.is_none();
        Selection {
            accounts: selection.accounts.clone().filter(|_| any_account),
            streams: selection
                .streams
                .clone()
                .filter(|_| self.streams.is_empty()),
            tenants: selection.tenants && any_account && self.namespaces.is_empty(),
            keys: false,
        }
    }
}

fn namespace_of(account: &str) -> &str {
    account
        .split_once('/')
        .map_or("", |(namespace, _)| namespace)
}

impl Selection {
    /// These names, or all if there are none.
    pub fn named(names: &[String]) -> Option<BTreeSet<String>> {
        (!names.is_empty()).then(|| names.iter().cloned().collect())
    }

    /// The selection that names exactly the accounts and streams in a backup.
    pub(crate) fn held_by(manifest: &Manifest) -> Selection {
        let streams = || manifest.streams.iter();
        Selection {
            accounts: Some(streams().map(|it| it.account.clone()).collect()),
            streams: Some(streams().map(|it| it.name.clone()).collect()),
            tenants: streams().any(|it| it.account.contains('/')),
            keys: manifest.keys.is_some(),
        }
    }

    pub(crate) fn covers(&self, other: &Selection) -> bool {
        let covers = |own: &Option<BTreeSet<String>>, other: &Option<BTreeSet<String>>| {
            own.as_ref()
                .is_none_or(|own| other.as_ref().is_some_and(|other| other.is_subset(own)))
        };
        covers(&self.accounts, &other.accounts)
            && covers(&self.streams, &other.streams)
            && (self.tenants || !other.tenants)
            && (self.keys || !other.keys)
    }

    pub(crate) fn has_same_names(&self, other: &Selection) -> bool {
        (&self.accounts, &self.streams) == (&other.accounts, &other.streams)
    }
}

impl Missing {
    pub fn account(name: &str, reason: impl fmt::Display) -> Missing {
        Missing {
            account: Some(name.to_owned()),
            stream: None,
            reason: format!("{reason:#}"),
        }
    }

    pub(crate) fn stream(account: &str, name: &str, reason: impl fmt::Display) -> Missing {
        Missing {
            stream: Some(name.to_owned()),
            ..Missing::account(account, reason)
        }
    }

    pub(crate) fn includes(&self, stream: &Stream) -> bool {
        self.account.iter().all(|it| *it == stream.account)
            && self.stream.iter().all(|it| *it == stream.name)
    }

    pub(crate) fn is_same_part(&self, other: &Missing) -> bool {
        (&self.account, &self.stream) == (&other.account, &other.stream)
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.account.as_deref(), self.stream.as_deref()) {
            (Some(account), Some(stream)) => write!(f, "stream {account}/{stream}")?,
            (None, Some(stream)) => write!(f, "stream {stream}")?,
            (account, None) => write!(f, "account {}", account.unwrap_or_default())?,
        }
        write!(f, " ({})", self.reason)
    }
}

/// The first few items, and how many others there are.
pub fn listed(items: impl IntoIterator<Item = impl fmt::Display>) -> String {
    let mut items = items.into_iter();
    let shown = items.by_ref().take(NAMES_SHOWN_MAX);
    let mut shown: Vec<String> = shown.map(|item| item.to_string()).collect();
    match items.count() {
        0 => {}
        rest => shown.push(format!("and {rest} more")),
    }
    shown.join(", ")
}
