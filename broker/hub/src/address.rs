//! `host:port` texts, and the addresses at which a listener can be reached.

use std::net::IpAddr;

/// `host:port`, with the brackets IPv6 needs.
pub fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// Host and port of an advertised address, which has the listener's port if it names none.
pub(crate) fn split(address: &str, port: u16) -> (String, u16) {
    let named = address.rsplit_once(':').and_then(|(host, port)| {
        let is_host = !host.contains(':') || host.ends_with(']');
        Some((host, port.parse::<u16>().ok()?)).filter(|_| is_host)
    });
    let (host, port) = named.unwrap_or((address, port));
    (host.trim_matches(['[', ']']).to_owned(), port)
}

/// An advertised address, with the listener's port if it names none.
pub(crate) fn with_port(address: &str, port: u16) -> String {
    let (host, port) = split(address, port);
    host_and_port(&host, port)
}

/// Where a listener can be reached: as it is advertised, or else at the addresses that it listens on.
pub(crate) fn addresses_of(advertise: Option<&str>, host: &str, port: u16) -> Vec<String> {
    if let Some(advertise) = advertise {
        return vec![with_port(advertise, port)];
    }
    match host.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => own_addresses()
            .iter()
            .map(|ip| host_and_port(&ip.to_string(), port))
            .collect(),
        _ => vec![host_and_port(host, port)],
    }
}

/// The addresses of this host at which others may reach it.
fn own_addresses() -> Vec<IpAddr> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot list network interfaces; their addresses are not advertised to clients");
        Vec::new()
    });
    let mut found: Vec<IpAddr> = interfaces
        .iter()
        .filter(|interface| interface.is_oper_up())
        .map(|interface| interface.ip())
        .filter(is_reachable)
        .collect();
    found.sort_unstable();
    found.dedup();
    found
}

/// Whether an address means this host to others, too.
fn is_reachable(ip: &IpAddr) -> bool {
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !(ip.is_loopback() || ip.is_unspecified() || ip.is_multicast() || is_link_local)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_advertised_address_may_leave_out_the_port() {
        assert_eq!(with_port("a.example", 6222), "a.example:6222");
        assert_eq!(with_port("a.example:1", 6222), "a.example:1");
        assert_eq!(with_port("fd00::1", 6222), "[fd00::1]:6222");
        assert_eq!(with_port("[fd00::1]:1", 6222), "[fd00::1]:1");
        assert_eq!(split("[fd00::1]:1", 6222), ("fd00::1".to_owned(), 1));
    }

    #[test]
    fn addresses_only_this_host_understands_are_kept_back() {
        let told = |ip: &str| is_reachable(&ip.parse().unwrap());
        assert!(told("10.1.2.3") && told("fd00::1") && told("2001:db8::1"));
        assert!(!told("127.0.0.1") && !told("::1") && !told("169.254.1.1") && !told("fe80::1"));
        assert!(own_addresses().iter().all(is_reachable));
    }
}
