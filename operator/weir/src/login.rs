//! Flags for logging in to any NATS servers, named as in the `nats` CLI.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use async_nats::ConnectOptions;
use clap::Args;
use percent_encoding::percent_decode_str;
use reconcile::{Caller, Environment, Secret, Servers, Tls};

#[derive(Args, Clone, Debug)]
#[group(skip)]
pub struct Login {
    /// Credentials file of a user with access to the JetStream API.
    #[arg(long, value_name = "FILE", group = "login")]
    creds: Option<PathBuf>,
    #[command(flatten)]
    pub flags: Flags,
}

/// All but `--creds`, which some commands repeat.
#[derive(Args, Clone, Debug)]
#[group(skip)]
pub struct Flags {
    /// Username. The password comes from --password or NATS_PASSWORD.
    #[arg(long, value_name = "NAME", group = "login")]
    user: Option<String>,
    /// Password. Other local users can see flags; prefer NATS_PASSWORD.
    #[arg(long, requires = "user")]
    password: Option<String>,
    /// Token. Without any other login, NATS_TOKEN is used.
    #[arg(long, group = "login")]
    token: Option<String>,
    /// File with an NKey seed.
    #[arg(long, value_name = "FILE", group = "login")]
    nkey: Option<PathBuf>,
    /// CA bundle (PEM) for verifying the servers' certificates.
    #[arg(long, value_name = "FILE")]
    tlsca: Option<PathBuf>,
    /// Client certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "tlskey")]
    tlscert: Option<PathBuf>,
    /// Key (PEM) of the client certificate.
    #[arg(long, value_name = "FILE", requires = "tlscert")]
    tlskey: Option<PathBuf>,
}

impl Login {
    /// The URLs without `USER:PASSWORD@` or `TOKEN@`, and who logs in.
    pub fn resolve(&self, given: &[String]) -> anyhow::Result<(Vec<String>, Caller)> {
        let creds = self.creds.as_deref().map(creds).transpose()?;
        self.flags.resolve(given, creds)
    }

    pub fn has_credentials(&self) -> bool {
        self.creds.is_some() || self.flags.has_credentials()
    }
}

impl Flags {
    /// As [`Login::resolve`].
    pub fn resolve(
        &self,
        given: &[String],
        creds: Option<Caller>,
    ) -> anyhow::Result<(Vec<String>, Caller)> {
        let (urls, callers): (Vec<_>, Vec<_>) = given.iter().map(|url| split(url)).unzip();
        let flagged = creds.into_iter().chain(self.flagged()?);
        let mut callers = callers.into_iter().flatten().chain(flagged);
        let caller = callers.next();
        let id = caller.as_ref().map(Caller::id);
        ensure!(
            callers.all(|other| Some(other.id()) == id),
            "the URLs and flags name different logins; give one"
        );
        let token = || variable("NATS_TOKEN").map(|token| Caller::Token(Secret::new(token)));
        Ok((urls, caller.or_else(token).unwrap_or(Caller::Anonymous)))
    }

    pub fn has_credentials(&self) -> bool {
        self.user.is_some() || self.token.is_some() || self.nkey.is_some()
    }

    fn flagged(&self) -> anyhow::Result<Option<Caller>> {
        if let Some(path) = &self.nkey {
            let caller = Caller::from_seed(&read(path)?);
            let named = |reason| anyhow!("invalid NKey file {}: {reason}", path.display());
            return caller.map(Some).map_err(named);
        }
        if let Some(username) = self.user.clone() {
            let Some(password) = self.password.clone().or_else(|| variable("NATS_PASSWORD")) else {
                bail!("--user needs --password or NATS_PASSWORD");
            };
            return Ok(Some(Caller::Password(username, Secret::new(password))));
        }
        Ok(self.token.clone().map(Secret::new).map(Caller::Token))
    }

    /// `base` with what the flags add to it; `None` if there is neither.
    pub fn tls(&self, base: Option<Tls>) -> anyhow::Result<Option<Tls>> {
        if base.is_none() && self.tlsca.is_none() {
            ensure!(self.tlscert.is_none(), "--tlscert needs --tlsca");
            return Ok(None);
        }
        let mut tls = base.unwrap_or_default();
        if let Some(path) = &self.tlsca {
            tls.authorities = read(path)?;
        }
        if let (Some(certificate), Some(key)) = (&self.tlscert, &self.tlskey) {
            tls.identity = Some((read(certificate)?, Secret::new(read(key)?)));
        }
        Ok(Some(tls))
    }

    pub fn servers(&self, urls: Vec<String>) -> anyhow::Result<Servers> {
        let servers = Servers::new(urls, Environment::system());
        let (Some(tls), Some(path)) = (self.tls(None)?, &self.tlsca) else {
            return Ok(servers);
        };
        let what = match tls.identity {
            Some(_) => "client certificate or CA bundle",
            None => "CA bundle",
        };
        let named = |reason| anyhow!("invalid {what} {}: {reason}", path.display());
        servers.with_tls(&tls).map_err(named)
    }

    /// For the commands that transfer messages.
    pub fn endpoint(
        &self,
        (urls, caller): (Vec<String>, Caller),
        domain: Option<String>,
    ) -> (client::Login, ConnectOptions) {
        let login = client::Login {
            urls,
            creds: None,
            ca: self.tlsca.clone(),
            identity: self.tlscert.clone().zip(self.tlskey.clone()),
            domain,
        };
        let servers = Servers::new(Vec::new(), Environment::system());
        (login, servers.options(&caller))
    }
}

pub fn parse_prefix(text: &str) -> Result<String, &'static str> {
    let is_valid =
        subject::is_valid_publish(text.as_bytes()) && subject::is_literal(text.as_bytes());
    let prefix = is_valid.then(|| text.to_owned());
    prefix.ok_or("not a subject without wildcards")
}

pub fn parse_domain(text: &str) -> Result<String, &'static str> {
    let domain = parse_prefix(text).ok().filter(|_| !text.contains('.'));
    domain.ok_or("a domain is one token of a subject")
}

pub fn creds(path: &Path) -> anyhow::Result<Caller> {
    Caller::from_creds(&read(path)?)
        .with_context(|| format!("invalid credentials file {}", path.display()))
}

fn split(url: &str) -> (String, Option<Caller>) {
    let (scheme, rest) = url.split_once("://").unwrap_or(("nats", url));
    let Some((login, address)) = rest.rsplit_once('@') else {
        return (format!("{scheme}://{rest}"), None);
    };
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let caller = match login.split_once(':') {
        Some((user, password)) => Caller::Password(decoded(user), Secret::new(decoded(password))),
        None => Caller::Token(Secret::new(decoded(login))),
    };
    (format!("{scheme}://{address}"), Some(caller))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn read(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
