//! `host:port` parsing and formatting, and the addresses at which a listener can be reached.

use std::net::IpAddr;

/// `host:port`, with the brackets IPv6 needs.
pub fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// Splits an advertised address into host and port. The port defaults to the listener's.
pub(crate) fn split(address: &str, port: u16) -> (String, u16) {
    let named = address.rsplit_once(':').and_then(|(host, port)| {
        let is_host = !host.contains(':') || host.ends_with(']');
        is_host.then_some((host, port.parse::<u16>().ok()?))
    });
    let (host, port) = named.unwrap_or((address, port));
    (host.trim_matches(['[', ']']).to_owned(), port)
}

/// An advertised address, with the listener's port if it names none.
pub(crate) fn with_port(address: &str, port: u16) -> String {
    let (host, port) = split(address, port);
    host_and_port(&host, port)
}

/// The addresses of a listener: the advertised one, or else those that it listens on.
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

/// The interface addresses at which other hosts may reach this one.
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

/// Whether other hosts can use this address to reach this one.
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
    fn host_local_addresses_are_not_advertised() {
        let reachable = |ip: &str| is_reachable(&ip.parse().unwrap());
        assert!(reachable("10.1.2.3") && reachable("fd00::1") && reachable("2001:db8::1"));
        assert!(
            !reachable("127.0.0.1")
                && !reachable("::1")
                && !reachable("169.254.1.1")
                && !reachable("fe80::1")
        );
        assert!(own_addresses().iter().all(is_reachable));
    }
}
