//! `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.

use std::net::{IpAddr, Ipv6Addr};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, Uri};
use ipnet::IpNet;

use crate::Environment;

/// The network of AWS's instance metadata service and of the EKS Pod Identity agent.
const METADATA_NETWORK: IpNet = IpNet::new_assert(
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0)),
    32,
);

#[derive(Debug)]
pub struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    exceptions: Vec<String>,
}

#[derive(Debug, Clone)]
pub struct Proxy {
    pub uri: Uri,
    pub authorization: Option<HeaderValue>,
}

impl Proxies {
    pub fn new(environment: &Environment) -> Proxies {
        let get = |name: &str| {
            environment
                .get(name)
                .or(environment.get(&name.to_lowercase()))
        };
        let proxy = |name: &str| {
            let proxy = Proxy::parse(get(name)?);
            if proxy.is_none() {
                tracing::warn!("ignoring {name}: expected http://[user:password@]host:port");
            }
            proxy
        };
        let exceptions = get("NO_PROXY").unwrap_or_default().split(',');
        Proxies {
            http: proxy("HTTP_PROXY"),
            https: proxy("HTTPS_PROXY"),
            exceptions: exceptions.map(|e| e.trim().to_lowercase()).collect(),
        }
    }

    pub fn for_target(&self, target: &Uri) -> Option<&Proxy> {
        let (proxy, default_port) = match target.scheme_str() {
            Some("https") => (self.https.as_ref()?, 443),
            _ => (self.http.as_ref()?, 80),
        };
        let host = target.host()?.trim_matches(['[', ']']).to_lowercase();
        let port = target.port_u16().unwrap_or(default_port);
        let is_exempt = self.exceptions.iter().any(|e| covers(e, &host, port));
        (!is_exempt && !is_local(&host)).then_some(proxy)
    }
}

impl Proxy {
    fn parse(text: &str) -> Option<Proxy> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        if scheme != "http" {
            return None;
        }
        let (user, host) = match rest.rsplit_once('@') {
            Some((user, host)) => (Some(user), host),
            None => (None, rest),
        };
        let authorization = user.and_then(|user| {
            let user: Vec<u8> = percent_encoding::percent_decode_str(user).collect();
            let mut value =
                HeaderValue::try_from(format!("Basic {}", STANDARD.encode(user))).ok()?;
            value.set_sensitive(true);
            Some(value)
        });
        let uri = format!("http://{host}").parse().ok()?;
        Some(Proxy { uri, authorization })
    }
}

/// A proxy would reach its own machine at these addresses, and fetch that machine's credentials.
fn is_local(host: &str) -> bool {
    match host.parse() {
        Ok(IpAddr::V4(ip)) => ip.is_loopback() || ip.is_link_local(),
        Ok(ip) => ip.is_loopback() || METADATA_NETWORK.contains(&ip),
        Err(_) => host == "localhost" || host == "metadata.google.internal",
    }
}

/// An exception is `*`, a network, or an address or domain with an optional port.
fn covers(exception: &str, host: &str, port: u16) -> bool {
    if let Ok(network) = exception.parse::<IpNet>() {
        return host.parse().is_ok_and(|ip: IpAddr| network.contains(&ip));
    }
    let name = exception
        .strip_suffix(&format!(":{port}"))
        .unwrap_or(exception);
    let name = name.trim_matches(['[', ']']).trim_start_matches(['*', '.']);
    let subdomain = host.strip_suffix(name).filter(|_| !name.is_empty());
    exception == "*" || subdomain.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_and_local_addresses_bypass_the_proxy() {
        let proxies = Proxies::new(&Environment::from_iter([
            ("https_proxy", "secure:3128"),
            ("HTTP_PROXY", "http://plain:3128"),
            (
                "NO_PROXY",
                ".svc, Corp.test,10.0.0.0/8,[fd01::1],minio:9000,",
            ),
        ]));
        let via = |url: &str| proxies.for_target(&url.parse().unwrap())?.uri.host();
        assert_eq!(via("https://s3.test"), Some("secure"));
        for url in ["http://notcorp.test", "http://11.0.0.1", "http://minio"] {
            assert_eq!(via(url), Some("plain"), "{url}");
        }
        for host in [
            "s3.ns.svc",
            "corp.test",
            "a.CORP.test:8443",
            "10.1.2.3",
            "[fd01::1]",
            "minio:9000",
            "localhost",
            "[::1]",
            "169.254.1.1",
            "[fd00:ec2::1]",
        ] {
            assert_eq!(via(&format!("http://{host}")), None, "{host}");
        }
    }
}
