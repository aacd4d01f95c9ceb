//! URLs of other servers: routes, gateways, leafnode remotes and their proxies.

use anyhow::Context;
use sockets::RouteUrl;

/// A parsed `[scheme://][user[:password]@]host[:port][/path]`.
pub struct ServerUrl {
    /// In lower case; empty if there is none.
    pub scheme: String,
    pub user: Option<(String, Option<String>)>,
    pub host: String,
    pub port: u16,
    /// With its leading slash, or empty.
    pub path: String,
}

impl ServerUrl {
    /// `what` names the kind of URL in errors, which never include credentials.
    pub fn parse(url: &str, what: &str, default_port: u16) -> anyhow::Result<ServerUrl> {
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let plain = |text| {
            let plain = settings::unescaped(text).map_err(anyhow::Error::msg);
            plain.with_context(|| format!("invalid user or password in {what} URL"))
        };
        let (user, rest) = match rest.rsplit_once('@') {
            Some((login, rest)) => match login.split_once(':') {
                Some((name, password)) => (Some((plain(name)?, Some(plain(password)?))), rest),
                None => (Some((plain(login)?, None)), rest),
            },
            None => (None, rest),
        };
        let (address, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !port.contains(']') => {
                let invalid = || format!("{what} {address} has no valid port");
                (host, port.parse().with_context(invalid)?)
            }
            _ => (address, default_port),
        };
        Ok(ServerUrl {
            scheme: settings::options::scheme_of(url),
            user,
            host: host
                .trim_start_matches('[')
                .trim_end_matches(']')
                .to_owned(),
            port,
            path: path.to_owned(),
        })
    }
}

impl From<ServerUrl> for RouteUrl {
    fn from(url: ServerUrl) -> RouteUrl {
        RouteUrl {
            host: url.host,
            port: url.port,
            user: url
                .user
                .map(|(name, password)| (name, password.unwrap_or_default())),
        }
    }
}
