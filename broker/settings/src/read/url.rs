//! URLs of routes and listeners.

use crate::options::Port;
use crate::redact::redacted_url;
use crate::server_url::{Parts, ServerUrl};

/// Whether a text can be taken as a URL. Servers connect to `scheme://[user[:password]@]host:port`,
/// and old files leave the scheme out.
pub fn is_url(text: &str) -> bool {
    let text = text.trim();
    let Some((scheme, rest)) = text.split_once("://") else {
        // `name:port` is let pass, as a scheme with something behind it, but `1.2.3.4:port` is not.
        let segment = text.split('/').next().unwrap_or_default();
        let scheme_fits = segment
            .split_once(':')
            .is_none_or(|(scheme, _)| is_scheme(scheme));
        return scheme_fits && !text.is_empty() && !text.contains(char::is_control);
    };
    is_scheme(scheme)
        && !rest.contains(|c: char| c.is_control() || c == ' ')
        && ServerUrl::parse(text, "server").is_ok()
}

fn is_scheme(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
}

/// What `--cluster` says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterUrl {
    pub host: Option<String>,
    pub port: Option<Port>,
    pub login: Option<(String, String)>,
}

/// Reads `nats://[user:password@]host:port`, where the port may be -1.
pub fn cluster_url(text: &str) -> Result<ClusterUrl, String> {
    if !text.contains("://") {
        let url = redacted_url(text);
        return Err(format!("cluster url {url:?} must be like nats://host:port"));
    }
    let parts = Parts::of(text);
    let login = match parts.user()? {
        Some((user, Some(password))) => Some((user, password)),
        Some((_, None)) => return Err("expected cluster password to be set".into()),
        None => None,
    };
    let listen = super::scalars::parse_listen(parts.address)?;
    Ok(ClusterUrl {
        host: listen.host,
        port: listen.port,
        login,
    })
}
