//! Converts the `gateway` block into the hub's types.

use anyhow::Context;
use pki::tls;
use settings::{Options, options};
use sockets::{ClientTls, GatewayOptions, GatewayRemote, RouteUrl};

use crate::routes::parse_url;
use crate::transport;

/// The port of gateways whose URL names none.
const DEFAULT_PORT: u16 = 7222;

/// The host that the gateway listener binds to.
pub fn host(options: &Options) -> &str {
    options.gateway.host.as_deref().unwrap_or("0.0.0.0")
}

/// `None` if this server is not part of a super-cluster. Reads the certificates.
pub fn hub_options(options: &Options) -> anyhow::Result<Option<GatewayOptions>> {
    let gateway = &options.gateway;
    let (Some(name), Some(port)) = (&gateway.name, gateway.port) else {
        return Ok(None);
    };
    let remotes = gateway.remotes.iter().map(|configured| {
        remote(configured).with_context(|| format!("gateway {:?}", configured.name))
    });
    let remotes: Vec<GatewayRemote> = remotes.collect::<anyhow::Result<_>>()?;
    let known_hosts: Vec<String> = remotes
        .iter()
        .flat_map(|remote| hosts(&remote.urls))
        .collect();
    let tls = gateway.tls.as_ref();
    let password = gateway.password.clone().unwrap_or_default();
    Ok(Some(GatewayOptions {
        configured: gateway.clone(),
        name: name.clone(),
        host: host(options).to_owned(),
        port: port.to_bind(),
        user: gateway.user.clone().map(|user| (user, password)),
        tls: tls
            .map(|tls| transport::route_tls(tls, &known_hosts))
            .transpose()
            .context("gateway tls")?,
        admits: tls
            .and_then(|tls| transport::admission(tls, &known_hosts, gateway.user.as_deref())),
        remotes,
        connect_error_reports: options.connect_error_reports,
        reconnect_error_reports: options.reconnect_error_reports,
    }))
}

fn remote(configured: &options::GatewayRemote) -> anyhow::Result<GatewayRemote> {
    let parse = |url: &String| parse_url(url, "gateway", DEFAULT_PORT);
    let urls: Vec<RouteUrl> = configured
        .urls
        .iter()
        .map(parse)
        .collect::<anyhow::Result<_>>()?;
    let tls = match &configured.tls {
        Some(tls) => Some(ClientTls {
            config: tls::between_servers(tls, &hosts(&urls)).context("tls")?,
            timeout: tls.timeout,
        }),
        None => None,
    };
    Ok(GatewayRemote {
        name: configured.name.clone(),
        urls,
        tls,
    })
}

fn hosts(urls: &[RouteUrl]) -> Vec<String> {
    urls.iter().map(|url| url.host.clone()).collect()
}
