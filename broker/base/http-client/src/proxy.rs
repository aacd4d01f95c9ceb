//! `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
//!
//! reqwest can read these itself, but it would send loopback and metadata addresses to the proxy, and it ignores ports
//! in `NO_PROXY`.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::{IpNet, Ipv6Net};
use url::Url;

/// The network of AWS's instance metadata service and of the EKS Pod Identity agent.
const AWS_METADATA_NETWORK: Ipv6Net =
    Ipv6Net::new_assert(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0), 32);

/// Chooses the proxy of each request. It has no `Debug`, because a proxy's URL may hold a password.
#[derive(Clone)]
pub struct Proxies {
    http: Option<Url>,
    https: Option<Url>,
    exceptions: Vec<String>,
}

impl Proxies {
    /// `variable` looks up an environment variable. An empty one counts as unset.
    pub fn new(variable: impl Fn(&str) -> Option<String>) -> Proxies {
        let nonempty = |name: &str| variable(name).filter(|value| !value.is_empty());
        let get = |name: &str| nonempty(name).or_else(|| nonempty(&name.to_lowercase()));
        let proxy = |name: &str| {
            let url = parse(&get(name)?);
            if url.is_none() {
                tracing::warn!("ignoring {name}: expected http://[user:password@]host:port");
            }
            url
        };
        let exceptions = get("NO_PROXY").unwrap_or_default().to_lowercase();
        Proxies {
            http: proxy("HTTP_PROXY"),
            https: proxy("HTTPS_PROXY"),
            exceptions: exceptions.split(',').map(|it| it.trim().into()).collect(),
        }
    }

    /// Whether requests for `target` go through a proxy.
    pub fn applies_to(&self, target: &Url) -> bool {
        self.for_target(target).is_some()
    }

    fn for_target(&self, target: &Url) -> Option<&Url> {
        let proxy = match target.scheme() {
            "https" => self.https.as_ref()?,
            _ => self.http.as_ref()?,
        };
        let host = target.host_str()?.trim_matches(['[', ']']);
        let port = target.port_or_known_default()?;
        let is_exempt = self.exceptions.iter().any(|it| covers(it, host, port));
        (!is_exempt && !is_local(host)).then_some(proxy)
    }
}

impl From<Proxies> for reqwest::Proxy {
    fn from(proxies: Proxies) -> reqwest::Proxy {
        reqwest::Proxy::custom(move |target| proxies.for_target(target).cloned())
    }
}

/// Parses the URL of a proxy, whose scheme is optional.
fn parse(text: &str) -> Option<Url> {
    let scheme = if text.contains("://") { "" } else { "http://" };
    let url = Url::parse(&format!("{scheme}{text}")).ok()?;
    // An unescaped `/`, `?` or `#` in a password ends the host early, so the user's name would be taken for the host.
    let has_stray_credentials = url[url::Position::BeforePath..].contains('@');
    (url.scheme() == "http" && !has_stray_credentials).then_some(url)
}

/// A proxy would reach its own machine at these addresses, and fetch that machine's credentials.
fn is_local(host: &str) -> bool {
    match host.parse().map(|ip: IpAddr| ip.to_canonical()) {
        Ok(ip) if ip.is_loopback() || ip.is_unspecified() => true,
        Ok(IpAddr::V4(ip)) => ip.is_link_local(),
        Ok(IpAddr::V6(ip)) => ip.is_unicast_link_local() || AWS_METADATA_NETWORK.contains(&ip),
        Err(_) => matches!(
            host.trim_end_matches('.'),
            "localhost" | "metadata.google.internal"
        ),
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

    /// The host of the proxy that these variables choose for a URL. Nothing is connected to.
    fn via(variables: &[(&str, &str)], url: &str) -> Option<String> {
        let proxies = Proxies::new(|wanted| {
            let found = variables.iter().find(|(name, _)| *name == wanted);
            found.map(|(_, value)| value.to_string())
        });
        let proxy = proxies.for_target(&url.parse().unwrap())?;
        proxy.host_str().map(str::to_owned)
    }

    #[test]
    fn exceptions_bypass_the_proxy() {
        let exceptions = ".svc, Corp.test,10.0.0.0/8,[fd01::1],minio:9000,";
        let variables = [
            ("HTTPS_PROXY", ""),
            ("https_proxy", "secure:3128"),
            ("HTTP_PROXY", "http://plain:3128"),
            ("NO_PROXY", exceptions),
        ];
        assert_eq!(via(&variables, "https://s3.test").unwrap(), "secure");
        for url in ["http://notcorp.test", "http://11.0.0.1", "http://minio"] {
            assert_eq!(via(&variables, url).unwrap(), "plain", "{url}");
        }
        for host in [
            "s3.ns.svc",
            "corp.test",
            "a.CORP.test:8443",
            "10.1.2.3",
            "[fd01::1]",
            "minio:9000",
        ] {
            assert_eq!(via(&variables, &format!("http://{host}")), None, "{host}");
        }
    }

    #[test]
    fn loopback_and_metadata_addresses_never_use_the_proxy() {
        let variables = [("HTTP_PROXY", "proxy:3128"), ("HTTPS_PROXY", "proxy:3128")];
        for scheme in ["http", "https"] {
            let via = |host| via(&variables, &format!("{scheme}://{host}/path"));
            assert_eq!(via("issuer.test").unwrap(), "proxy");
            for host in [
                "localhost",
                "LOCALHOST.:8443",
                "127.0.0.1",
                "127.8.9.10:80",
                "0.0.0.0",
                "[::1]",
                "[::ffff:127.0.0.1]",
                "169.254.169.254",
                "169.254.170.23",
                "[::ffff:169.254.169.254]",
                "[fe80::a9fe:a9fe]",
                "[fd00:ec2::254]",
                "metadata.google.internal",
            ] {
                assert_eq!(via(host), None, "{scheme}://{host}");
            }
        }
    }

    #[test]
    fn only_http_proxies_with_a_clear_host_are_used() {
        let via = |proxy| via(&[("HTTPS_PROXY", proxy)], "https://issuer.test");
        for proxy in ["me:p@ss@proxy:3128", "http://me:p%2Fss@proxy:3128/"] {
            assert_eq!(via(proxy).unwrap(), "proxy", "{proxy}");
        }
        for proxy in ["socks5://proxy:1080", "http://", "http://me:1/2@proxy:3128"] {
            assert_eq!(via(proxy), None, "{proxy}");
        }
    }
}
