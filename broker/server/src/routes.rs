//! Converts the `cluster` block into the hub's types.

use std::collections::BTreeSet;
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};

use anyhow::Context;
use settings::{Options, ServerUrl};
use sockets::{ClusterOptions, RouteUrl};

use crate::{auth_rules, transport};

/// The name of a cluster without a configured one.
const DEFAULT_NAME: &str = "weir";
/// The port of routes whose URL names none.
const DEFAULT_PORT: u16 = 6222;

pub fn cluster_name(options: &Options) -> String {
    options
        .cluster
        .name
        .clone()
        .unwrap_or_else(|| DEFAULT_NAME.to_owned())
}

/// The host that the route listener binds to.
pub fn host(options: &Options) -> &str {
    options.cluster.host.as_deref().unwrap_or("0.0.0.0")
}

/// The hub's options for the cluster, if one is configured.
pub fn cluster_options(options: &Options) -> anyhow::Result<Option<ClusterOptions>> {
    let cluster = &options.cluster;
    let Some(port) = cluster.port else {
        return Ok(None);
    };
    let authorization = &cluster.authorization;
    // A user without a password has an empty one; authentication is still required.
    let password = authorization.password.clone().unwrap_or_default();
    let user = authorization.user.clone().map(|user| (user, password));
    let tls = cluster.tls.as_ref();
    let hosts: Vec<String> = urls(options)?.into_iter().map(|url| url.host).collect();
    Ok(Some(ClusterOptions {
        configured: cluster.clone(),
        name: cluster_name(options),
        is_name_dynamic: cluster.name.is_none(),
        host: host(options).to_owned(),
        port: port.to_bind(),
        user,
        tls: tls
            .map(|tls| transport::route_tls(tls, &hosts))
            .transpose()
            .context("cluster tls")?,
        admits: tls
            .and_then(|tls| transport::admission(tls, &hosts, authorization.user.as_deref())),
        connect_error_reports: options.connect_error_reports,
        reconnect_error_reports: options.reconnect_error_reports,
        permissions: authorization
            .permissions
            .as_ref()
            .map(auth_rules::permissions)
            .unwrap_or_default(),
        ..ClusterOptions::default()
    }))
}

/// The configured routes.
pub fn urls(options: &Options) -> anyhow::Result<Vec<RouteUrl>> {
    options
        .cluster
        .routes
        .iter()
        .map(|url| parse(url))
        .collect()
}

/// The initial cluster size: the distinct routes, or the servers behind one of them, and this server if it is not one
/// of them.
pub fn expected_servers(options: &Options) -> usize {
    let routes = urls(options).unwrap_or_default();
    let distinct: BTreeSet<(String, u16)> = routes
        .into_iter()
        .map(|route| (route.host.to_ascii_lowercase(), route.port))
        .collect();
    let includes_self = distinct
        .iter()
        .any(|(host, port)| is_self(options, host, *port));
    let behind_one = distinct.iter().map(|(host, port)| servers_at(host, *port));
    distinct.len().max(behind_one.max().unwrap_or(0)) + usize::from(!includes_self)
}

/// The number of servers that a host name resolves to. Each may have both an IPv4 and an IPv6 address.
fn servers_at(host: &str, port: u16) -> usize {
    let addresses = (host, port).to_socket_addrs().into_iter().flatten();
    let distinct: BTreeSet<SocketAddr> = addresses.collect();
    let of_version_6 = distinct.iter().filter(|address| address.is_ipv6()).count();
    of_version_6.max(distinct.len() - of_version_6)
}

fn is_self(options: &Options, host: &str, port: u16) -> bool {
    if options.cluster.port.map(|port| port.to_bind()) != Some(port) {
        return false;
    }
    // In a StatefulSet the first label of the host is the pod's name, which is the server's.
    let label = host.split('.').next().unwrap_or_default();
    if options
        .server_name
        .as_deref()
        .is_some_and(|name| name.eq_ignore_ascii_case(label))
    {
        return true;
    }
    let Ok(addresses) = (host, 0).to_socket_addrs() else {
        return false;
    };
    // Only an address of this machine can be bound.
    addresses
        .into_iter()
        .any(|address| UdpSocket::bind(address).is_ok())
}

fn parse(url: &str) -> anyhow::Result<RouteUrl> {
    parse_url(url, "route", DEFAULT_PORT)
}

/// Parses the URL of a route or a gateway, which `what` names in errors.
pub fn parse_url(url: &str, what: &str, default_port: u16) -> anyhow::Result<RouteUrl> {
    let url = ServerUrl::parse(url, what).map_err(anyhow::Error::msg)?;
    Ok(RouteUrl {
        host: url.host,
        port: url.port.unwrap_or(default_port),
        user: url
            .user
            .map(|(name, password)| (name, password.unwrap_or_default())),
    })
}

#[cfg(test)]
mod tests {
    use settings::options::Port;

    use super::*;

    fn cluster(name: &str, port: u16, routes: &[&str]) -> Options {
        let mut options = Options {
            server_name: Some(name.into()),
            ..Options::default()
        };
        options.cluster.port = Some(Port::Fixed(port));
        options.cluster.routes = routes.iter().map(|route| route.to_string()).collect();
        options
    }

    #[test]
    fn urls_are_parsed() {
        let user = Some(("u".to_owned(), "p".to_owned()));
        let route = parse("nats-route://u:p@host:1").unwrap();
        assert_eq!(
            route,
            RouteUrl {
                host: "host".into(),
                port: 1,
                user
            }
        );
        let route = parse("nats://a%40b:p%25%3A%2F@host:1").unwrap();
        assert_eq!(route.user, Some(("a@b".to_owned(), "p%:/".to_owned())));
        assert!(parse("nats://a:p%w@host:1").is_err());
        let route = parse("nats://[::1]:2").unwrap();
        assert_eq!(
            route,
            RouteUrl {
                host: "::1".into(),
                port: 2,
                user: None
            }
        );
        assert!(parse("nats://host:x").is_err());
    }

    #[test]
    fn a_user_without_a_password_still_requires_authentication() {
        let mut options = cluster("a", 1, &[]);
        options.cluster.authorization.user = Some("r".to_owned());
        let of_hub = cluster_options(&options).unwrap().unwrap();
        assert_eq!(of_hub.user, Some(("r".to_owned(), String::new())));
    }

    #[test]
    fn this_server_counts_once() {
        let routes = [
            "nats://127.0.0.1:1",
            "nats://127.0.0.1:2",
            "nats://127.0.0.1:3",
        ];
        assert_eq!(expected_servers(&cluster("a", 1, &routes)), 3);
        assert_eq!(expected_servers(&cluster("a", 1, &routes[1..])), 3);
        assert_eq!(expected_servers(&cluster("a", 1, &[])), 1);
        let pods = ["nats://weir-0.weir:6222", "nats://weir-1.weir:6222"];
        assert_eq!(expected_servers(&cluster("weir-1", 6222, &pods)), 2);
    }
}
