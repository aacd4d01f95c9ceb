//! URLs of other servers: routes, gateways, leafnode remotes and their proxies.

use crate::options::scheme_of;

/// A parsed `[scheme://][user[:password]@]host[:port][/path]`.
pub struct ServerUrl {
    /// In lower case; empty if there is none.
    pub scheme: String,
    pub user: Option<(String, Option<String>)>,
    /// Without the brackets of an IPv6 address.
    pub host: String,
    pub port: Option<u16>,
    /// With its leading slash, or empty.
    pub path: String,
}

impl ServerUrl {
    /// `what` names the kind of URL in errors, which never include credentials.
    pub fn parse(url: &str, what: &str) -> Result<ServerUrl, String> {
        let parts = Parts::of(url);
        let user = parts
            .user()
            .map_err(|reason| format!("invalid user or password in {what} URL: {reason}"))?;
        let (host, port) = host_and_port(parts.address)
            .ok_or_else(|| format!("{what} {} has no valid port", parts.address))?;
        Ok(ServerUrl {
            scheme: scheme_of(url),
            user,
            host: host.to_owned(),
            port,
            path: parts.path.to_owned(),
        })
    }
}

/// What follows the scheme of a URL, as it is written.
pub(crate) struct Parts<'a> {
    login: Option<&'a str>,
    pub address: &'a str,
    path: &'a str,
}

impl Parts<'_> {
    /// The login ends at the last `@`, so that no part of a token or password is taken for the host.
    pub fn of(url: &str) -> Parts<'_> {
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let (login, rest) = match rest.rsplit_once('@') {
            Some((login, rest)) => (Some(login), rest),
            None => (None, rest),
        };
        let (address, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        Parts {
            login,
            address,
            path,
        }
    }

    /// The user's name and password, unescaped.
    pub fn user(&self) -> Result<Option<(String, Option<String>)>, String> {
        let Some(login) = self.login else {
            return Ok(None);
        };
        Ok(Some(match login.split_once(':') {
            Some((name, password)) => (unescaped(name)?, Some(unescaped(password)?)),
            None => (unescaped(login)?, None),
        }))
    }
}

fn host_and_port(address: &str) -> Option<(&str, Option<u16>)> {
    let (host, rest) = match address.strip_prefix('[') {
        Some(bracketed) => bracketed.split_once(']')?,
        None => address.split_at(address.find(':').unwrap_or(address.len())),
    };
    if matches!(rest, "" | ":") {
        return Some((host, None));
    }
    let port = rest.strip_prefix(':')?;
    let is_number = port.bytes().all(|byte| byte.is_ascii_digit());
    let port = port.parse().ok().filter(|_| is_number)?;
    Some((host, Some(port)))
}

/// Replaces each `%41` in a part of a URL by the byte it stands for. Fails with a reason for people.
fn unescaped(text: &str) -> Result<String, String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (digits, plain) = part
            .split_at_checked(2)
            .ok_or_else(|| "'%' in a url must be followed by two digits".to_owned())?;
        let byte = u8::from_str_radix(digits, 16)
            .map_err(|_| "'%' in a url must be followed by two digits".to_owned())?;
        bytes.push(byte);
        bytes.extend_from_slice(plain.as_bytes());
    }
    String::from_utf8(bytes).map_err(|_| "url is not valid UTF-8".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_is_found() {
        let url = ServerUrl::parse("WSS://a%40b:p%2F@[::1]:443/nats", "leafnode").unwrap();
        assert_eq!(url.scheme, "wss");
        assert_eq!(url.user, Some(("a@b".into(), Some("p/".into()))));
        assert_eq!(url.host, "::1");
        assert_eq!(url.port, Some(443));
        assert_eq!(url.path, "/nats");

        let url = ServerUrl::parse("to/ken@hub", "leafnode").unwrap();
        assert_eq!(url.user, Some(("to/ken".into(), None)));
        assert_eq!(url.host, "hub");
        assert_eq!(url.port, None);
    }

    #[test]
    fn errors_do_not_show_credentials() {
        for url in [
            "nats://u:secret@a:65536",
            "nats://u:secret@a:+1",
            "nats://u:secret@[::1",
            "nats://u:secret%w@a:1",
        ] {
            let error = ServerUrl::parse(url, "route").err().unwrap();
            assert!(
                error.contains("route") && !error.contains("secret"),
                "{error}"
            );
        }
    }
}
