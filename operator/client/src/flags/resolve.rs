//! Combines flags, variables and a context into a [`Login`].

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use percent_encoding::percent_decode_str;

use super::{LOGINS, Layer, Variables, context};
use crate::{Credentials, Login};

const DEFAULT_URL: &str = "nats://127.0.0.1:4222";
/// Ranks of the layers. The lowest that has a setting wins.
const FLAGS: usize = 0;
const CONTEXT: usize = 2;

struct Layers<'a> {
    all: [Layer; 3],
    variables: Variables<'a>,
}

pub fn resolve(
    side: &str,
    flags: Layer,
    environment: Layer,
    creds: Option<Credentials>,
    variables: Variables<'_>,
) -> Result<Login> {
    let mut layers = Layers {
        all: [flags, environment, Layer::new()],
        variables,
    };
    let context = match layers.get("context") {
        _ if layers.get("no-context").is_some() => None,
        None if side.is_empty() => context::selected(variables)?,
        name => name.map(str::to_owned),
    };
    if let Some(name) = context {
        let loaded = context::load(&name, variables);
        layers.all[CONTEXT] = loaded.with_context(|| format!("cannot use the context {name}"))?;
    }
    ensure!(
        layers.get("socks-proxy").is_none(),
        "SOCKS proxies are not supported"
    );
    ensure!(
        side.is_empty() || layers.get("server").is_some(),
        "--{side} or --{side}-context is required"
    );
    let servers = layers.get("server").unwrap_or(DEFAULT_URL).split(',');
    let (urls, in_urls): (Vec<_>, Vec<_>) = servers.map(|url| split(url.trim())).unzip();
    let identity = match (layers.file("tlscert")?, layers.file("tlskey")?) {
        (None, None) => None,
        (certificate, key) => Some(
            certificate
                .zip(key)
                .context("a client certificate needs both tlscert and tlskey")?,
        ),
    };
    let api = layers.rank(&["js-domain", "js-api-prefix"]);
    let api = |flag| Some(layers.all[api?].get(flag)?.as_str());
    let domain = literal_subject(api("js-domain"))?;
    ensure!(
        domain.as_ref().is_none_or(|it| !it.contains('.')),
        "a domain is one token of a subject"
    );
    Ok(Login {
        urls,
        credentials: layers.credentials(in_urls.into_iter().flatten().collect(), creds)?,
        ca: layers.file("tlsca")?,
        identity,
        tls_first: layers.get("tlsfirst").is_some(),
        domain,
        api_prefix: literal_subject(api("js-api-prefix").map(|it| it.trim_end_matches('.')))?,
        inbox_prefix: literal_subject(layers.get("inbox-prefix"))?,
        timeout: layers.get("timeout").map(timeout).transpose()?,
        name: layers.get("connection-name").map(str::to_owned),
    })
}

impl Credentials {
    /// From a credentials file or a URI, as `--creds` takes them.
    pub fn load(location: &str) -> Result<Credentials> {
        let layers = Layers {
            all: Default::default(),
            variables: &|name| std::env::var(name).ok(),
        };
        layers.parse_file("credentials", location, Credentials::from_creds)
    }
}

impl Layers<'_> {
    fn get(&self, flag: &str) -> Option<&str> {
        self.all
            .iter()
            .find_map(|layer| layer.get(flag))
            .map(String::as_str)
    }

    /// The first layer that has any of these alternatives.
    fn rank(&self, flags: &[&str]) -> Option<usize> {
        let has_any = |layer: &Layer| flags.iter().any(|flag| layer.contains_key(flag));
        self.all.iter().position(has_any)
    }

    /// The TLS library's own error would not name the file.
    fn file(&self, flag: &str) -> Result<Option<PathBuf>> {
        let Some(path) = self.get(flag) else {
            return Ok(None);
        };
        let path = path.strip_prefix("file://").unwrap_or(path);
        std::fs::metadata(path).with_context(|| format!("cannot read {path}"))?;
        Ok(Some(path.into()))
    }

    /// The login of the first layer that names one, in its URLs or otherwise.
    fn credentials(
        &self,
        in_urls: Vec<Credentials>,
        creds: Option<Credentials>,
    ) -> Result<Credentials> {
        let url_rank = self.rank(&["server"]).filter(|_| !in_urls.is_empty());
        let own_rank = creds.as_ref().map(|_| FLAGS).or(self.rank(&LOGINS));
        let Some(rank) = url_rank.into_iter().chain(own_rank).min() else {
            return Ok(Credentials::default());
        };
        let named = self.named_login(rank, creds)?;
        let Some(in_url) = in_urls.first().filter(|_| url_rank == Some(rank)) else {
            return Ok(named);
        };
        let agrees = named.is_empty() || named.jwt.is_some() || named == *in_url;
        ensure!(
            rank != FLAGS || agrees && in_urls.iter().all(|other| other == in_url),
            "the URLs and flags name different logins; give one"
        );
        Ok(Credentials {
            seed: named.seed.filter(|_| named.jwt.is_some()),
            jwt: named.jwt,
            ..in_url.clone()
        })
    }

    fn named_login(&self, rank: usize, creds: Option<Credentials>) -> Result<Credentials> {
        let own = |flag| self.all[rank].get(flag).map(String::as_str);
        // A context's password or seed belongs to the context's user.
        let secret_of = |user: &str, flag: &str| {
            let is_own = self.all[CONTEXT].get(user) == self.all[rank].get(user);
            let layers = &self.all[..CONTEXT + usize::from(is_own)];
            let secret = layers.iter().find_map(|layer| layer.get(flag));
            secret.map(|secret| self.literal(secret)).transpose()
        };
        let mut login = Credentials::default();
        if let Some(creds) = creds {
            login = creds;
        } else if let Some(user) = own("user").map(str::to_owned) {
            match secret_of("user", "password")? {
                None if rank != CONTEXT => login.token = Some(user),
                password => login.user = Some((user, password.unwrap_or_default())),
            }
        } else if let Some(location) = own("creds") {
            login = self.parse_file("credentials", location, Credentials::from_creds)?;
        } else if let Some(location) = own("nkey") {
            login = self.parse_file("NKey", location, Credentials::from_seed)?;
        } else if let Some(jwt) = own("jwt") {
            if let Some(seed) = secret_of("jwt", "seed")? {
                login = Credentials::from_seed(&seed)?;
            }
            login.jwt = Some(self.literal(jwt)?);
        }
        if let Some(token) = own("token") {
            login.token = Some(self.literal(token)?);
        }
        Ok(login)
    }

    fn parse_file(
        &self,
        kind: &str,
        location: &str,
        parse: fn(&str) -> Result<Credentials>,
    ) -> Result<Credentials> {
        let text = self
            .dereference(location)?
            .map_or_else(|| read(location), Ok)?;
        let shown = if location.starts_with("data:") {
            "in a data: URI"
        } else {
            location
        };
        parse(&text).with_context(|| format!("invalid {kind} file {shown}"))
    }

    fn literal(&self, value: &str) -> Result<String> {
        let text = self.dereference(value)?;
        Ok(text.map_or(value.to_owned(), |it| {
            it.trim_end_matches(['\r', '\n']).to_owned()
        }))
    }

    /// The content of a URI of the `nats` CLI; `None` if `value` is not one.
    fn dereference(&self, value: &str) -> Result<Option<String>> {
        if let Some((_, encoded)) = value
            .strip_prefix("data:")
            .and_then(|it| it.split_once(";base64,"))
        {
            let bytes = data_encoding::BASE64.decode(encoded.as_bytes()).ok();
            let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
            return text.context("invalid data: URI").map(Some);
        }
        match value.split_once("://") {
            Some(("file", path)) => read(path).map(Some),
            Some(("env", name)) => (self.variables)(name)
                .with_context(|| format!("{name} is not set"))
                .map(Some),
            Some((scheme @ ("nsc" | "op"), _)) => {
                bail!("{scheme}:// is not supported; use a file or env://")
            }
            _ => Ok(None),
        }
    }
}

/// A URL without `USER:PASSWORD@` or `TOKEN@`, and that login.
fn split(url: &str) -> (String, Option<Credentials>) {
    let (scheme, rest) = url.split_once("://").unwrap_or(("nats", url));
    let Some((login, address)) = rest.rsplit_once('@') else {
        return (format!("{scheme}://{rest}"), None);
    };
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let mut credentials = Credentials::default();
    match login.split_once(':') {
        Some((user, password)) => credentials.user = Some((decoded(user), decoded(password))),
        None => credentials.token = Some(decoded(login)),
    }
    (format!("{scheme}://{address}"), Some(credentials))
}

fn literal_subject(text: Option<&str>) -> Result<Option<String>> {
    if let Some(text) = text {
        ensure!(
            subject::is_valid_publish(text.as_bytes()) && subject::is_literal(text.as_bytes()),
            "{text:?} is not a subject without wildcards"
        );
    }
    Ok(text.map(str::to_owned))
}

fn timeout(text: &str) -> Result<Duration> {
    let nanoseconds = primitives::duration::parse(text).filter(|it| *it > 0);
    let nanoseconds =
        nanoseconds.with_context(|| format!("{text:?} is not a timeout such as 30s"))?;
    Ok(Duration::from_nanos(nanoseconds.unsigned_abs()))
}

fn read(path: &str) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))
}
