//! The flags that say where the backups and the servers are.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use backups::{Account, Repository};
use clap::Args;
use client::{Credentials, Flags};
use reconcile::{Environment, backup_creds, own_inbox_prefix};

use super::key_files;

pub const DEFAULT_ACCOUNT: &str = "default";
/// The lifetime of the credentials made from --keys, which never leave the process.
const CREDS_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Args, Clone, Debug)]
pub struct Location {
    /// Where the backups are: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER@ACCOUNT/PREFIX or a directory.
    /// Credentials come from the AWS_*, GOOGLE_* or AZURE_* variables.
    #[arg(value_name = "REPOSITORY")]
    repository: String,
    /// URL of the storage service, if it is not the public cloud's.
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// Region of the bucket.
    #[arg(long, value_name = "REGION")]
    s3_region: Option<String>,
    /// Additional CA bundle (PEM) for verifying the storage service.
    #[arg(long, value_name = "FILE")]
    s3_ca: Option<PathBuf>,
    /// File with the passphrase, of at least 12 bytes, that encrypts the backups.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

#[derive(Args, Clone, Debug)]
#[command(mut_arg("creds", |creds| creds
    .action(clap::ArgAction::Append)
    .value_name("[ACCOUNT=]FILE")
    .help("Credentials file. For several accounts, repeat it as ACCOUNT=FILE [env: NATS_CREDS]")))]
pub struct Servers {
    /// Key directory of `weir up`, such as .weir/keys. Without another login, all its accounts are used. A backup with a
    /// passphrase includes it. With a passphrase and without --server, a restore only fills this directory.
    #[arg(long, value_name = "DIR")]
    pub keys: Option<PathBuf>,
    #[command(flatten)]
    login: Flags,
}

impl Location {
    pub fn open(&self) -> Result<Repository> {
        let place = &self.repository;
        ensure!(
            place.contains("://") || Path::new(place).is_dir(),
            "there is no directory {place}"
        );
        self.open_or_create()
    }

    pub fn passphrase(&self) -> Result<Option<String>> {
        self.passphrase_file.as_deref().map(read).transpose()
    }

    /// `None` for object storage.
    pub fn directory(&self) -> Option<&Path> {
        let place = self
            .repository
            .strip_prefix("file://")
            .unwrap_or(&self.repository);
        (!place.contains("://")).then(|| Path::new(place))
    }

    pub fn open_or_create(&self) -> Result<Repository> {
        let url = match self.repository.contains("://") {
            true => self.repository.clone(),
            false => format!(
                "file://{}",
                std::path::absolute(&self.repository)?.display()
            ),
        };
        let options = cloud_storage::Options {
            endpoint: self.s3_endpoint.clone(),
            region: self.s3_region.clone(),
            ca_file: self.s3_ca.clone(),
            ..cloud_storage::Options::new(&url)
        };
        Repository::open(&options, self.passphrase()?.as_deref())
    }
}

impl Servers {
    /// Whether a flag names the servers.
    pub fn are_named(&self) -> bool {
        ["server", "context"]
            .iter()
            .any(|flag| !self.login.values(flag).is_empty())
    }

    /// The accounts that were asked for by name; `None` for all those of a key directory.
    pub fn selection(&self) -> Result<Option<BTreeSet<String>>> {
        let names = self.credentials()?.into_iter().map(|(name, _)| name);
        Ok((!self.uses_keys()).then(|| names.collect()))
    }

    /// Whether the logins are made from the account keys in a directory.
    fn uses_keys(&self) -> bool {
        self.login.values("creds").is_empty()
            && self.keys.is_some()
            && !self.login.has_credentials()
    }

    /// Each account's name, and its connection or why there is none.
    pub async fn connect(&self) -> Result<Vec<(String, Result<Account>)>> {
        let mut accounts: Vec<(String, Result<Account>)> = Vec::new();
        for (name, creds) in self.credentials()? {
            ensure!(
                accounts.iter().all(|(other, _)| *other != name),
                "account {name} is given twice; use --creds ACCOUNT=FILE"
            );
            let mut login = self.login.resolve_as(creds)?;
            if self.uses_keys() {
                login.inbox_prefix = own_inbox_prefix(&login);
            }
            let options = async_nats::ConnectOptions::new();
            let account = Account::connect(&name, &login, options).await;
            accounts.push((name, account));
        }
        Ok(accounts)
    }

    fn credentials(&self) -> Result<Vec<(String, Option<Credentials>)>> {
        let mut all = Vec::new();
        for given in self.login.values("creds") {
            // Base64 can end in `=`.
            let named = given
                .split_once('=')
                .filter(|_| !given.starts_with("data:"));
            let (name, location) = named.unwrap_or((DEFAULT_ACCOUNT, given));
            all.push((name.to_owned(), Some(Credentials::load(location)?)));
        }
        match &self.keys {
            _ if !all.is_empty() => {}
            Some(directory) if !self.login.has_credentials() => {
                for (name, seed) in key_files::account_seeds(&key_files::read(directory)?) {
                    let creds = backup_creds(seed, CREDS_LIFETIME, &Environment::system());
                    let creds = creds
                        .map_err(|error| anyhow!("invalid seed of account {name}: {error}"))?;
                    all.push((name, Some(Credentials::from_creds(&creds)?)));
                }
                ensure!(
                    !all.is_empty(),
                    "{} holds no account keys",
                    directory.display()
                );
            }
            _ => all.push((DEFAULT_ACCOUNT.to_owned(), None)),
        }
        Ok(all)
    }
}

pub fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
