//! The `leafnodes` and `gateway` blocks.

use std::fmt::{self, Write};

use api::cluster::{Expose, LeafnodeRemote, LinkCompression, ServiceType};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use super::{certificate, client_certificates, quoted, write_more, write_tls};
use crate::cluster::links::{CA, CERTIFICATE, CREDS, KEY, PASSWORD, Resolved, USERNAME};
use crate::cluster::overrides::Overrides;
use crate::cluster::validate::ValidCluster;
use crate::names;

pub fn write_leafnodes(
    out: &mut String,
    cluster: &ValidCluster,
    more: &mut Overrides,
) -> fmt::Result {
    let listener = cluster.spec.listeners.leafnode.as_ref();
    if listener.is_none() && cluster.remotes.is_empty() {
        return Ok(());
    }
    writeln!(out, "leafnodes {{")?;
    if let Some(listener) = listener {
        let port = names::LEAFNODE_PORT;
        writeln!(out, "  listen: \"0.0.0.0:{port}\"")?;
        writeln!(out, "  require_connection_type: true")?;
        // Every broker advertises the same address, so leafnodes never learn a pod's address.
        let service = cluster.service_host(&names::leafnode_service(&cluster.name));
        let advertise = super::advertised(listener.expose.as_ref(), &service, port);
        writeln!(out, "  advertise: {}", quoted(&advertise))?;
        if listener.isolate {
            writeln!(out, "  isolate_leafnode_interest: true")?;
        }
        if let Some(tls) = &listener.tls {
            let certificates = client_certificates(tls, names::LEAFNODE_TLS_PATH);
            write_tls(out, "  ", certificates, more.take(&["leafnodes", "tls"]))?;
        }
    }
    writeln!(out, "  remotes: [")?;
    for remote in &cluster.remotes {
        if let Some(resolved) = &remote.resolved {
            write_remote(out, &remote.spec, resolved)?;
        }
    }
    writeln!(out, "  ]")?;
    write_more(out, "  ", more.take(&["leafnodes"]))?;
    writeln!(out, "}}")
}

fn write_remote(out: &mut String, spec: &LeafnodeRemote, resolved: &Resolved) -> fmt::Result {
    let login = resolved.entry(USERNAME).zip(resolved.entry(PASSWORD));
    let scheme_end = login.map_or_else(
        || "://".to_owned(),
        |(user, password)| {
            let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
            format!("://{}:{}@", encode(user), encode(password))
        },
    );
    let urls = spec.urls.iter();
    let urls: Vec<String> = urls
        .map(|url| url.replacen("://", &scheme_end, 1))
        .collect();
    writeln!(out, "    {{")?;
    writeln!(out, "      urls: {}", json!(urls))?;
    writeln!(out, "      account: {}", quoted(&resolved.account))?;
    writeln!(out, "      ignore_discovered_servers: true")?;
    if let Some(path) = resolved.path(CREDS) {
        writeln!(out, "      credentials: {}", quoted(&path))?;
    }
    let files = [
        ("ca_file", CA),
        ("cert_file", CERTIFICATE),
        ("key_file", KEY),
    ];
    let files: Vec<String> = files
        .into_iter()
        .filter_map(|(option, entry)| Some(format!("{option}: {}", quoted(&resolved.path(entry)?))))
        .collect();
    if !files.is_empty() {
        writeln!(out, "      tls {{ {} }}", files.join(", "))?;
    }
    for (option, subjects) in [
        ("deny_imports", &spec.deny_imports),
        ("deny_exports", &spec.deny_exports),
    ] {
        if !subjects.is_empty() {
            writeln!(out, "      {option}: {}", json!(subjects))?;
        }
    }
    if spec.hub {
        writeln!(out, "      hub: true")?;
    }
    if let Some(compression) = spec.compression {
        let mode = match compression {
            LinkCompression::Auto => "s2_auto",
            LinkCompression::Disabled => "off",
            LinkCompression::Fast => "s2_fast",
            LinkCompression::Better => "s2_better",
            LinkCompression::Best => "s2_best",
        };
        writeln!(out, "      compression: {}", quoted(mode))?;
    }
    writeln!(out, "    }}")
}

pub fn write_gateway(
    out: &mut String,
    cluster: &ValidCluster,
    host: &str,
    more: &mut Overrides,
) -> fmt::Result {
    let gateway = cluster.spec.gateway.as_ref();
    let Some((gateway, login)) = gateway.zip(cluster.gateway_login.as_ref()) else {
        return Ok(());
    };
    writeln!(out, "gateway {{")?;
    writeln!(out, "  name: {}", quoted(&cluster.name))?;
    writeln!(out, "  listen: \"0.0.0.0:{}\"", names::GATEWAY_PORT)?;
    let advertise = gateway_address(cluster, gateway.expose.as_ref(), host);
    writeln!(out, "  advertise: {}", quoted(&advertise))?;
    let (user, password) = (quoted(&login.user), quoted(login.password.expose()));
    writeln!(
        out,
        "  authorization {{ user: {user}, password: {password} }}"
    )?;
    if gateway.tls.is_some() {
        let path = names::GATEWAY_TLS_PATH;
        let certificates = format!("{}, ca_file: \"{path}/ca.crt\"", certificate(path));
        write_tls(out, "  ", certificates, more.take(&["gateway", "tls"]))?;
    }
    if gateway.reject_unknown {
        writeln!(out, "  reject_unknown_cluster: true")?;
    }
    writeln!(out, "  gateways: [")?;
    for remote in &gateway.remotes {
        let (name, urls) = (quoted(&remote.name), json!(remote.urls));
        writeln!(out, "    {{ name: {name}, urls: {urls} }}")?;
    }
    writeln!(out, "  ]")?;
    write_more(out, "  ", more.take(&["gateway"]))?;
    writeln!(out, "}}")
}

/// The address that is advertised to other clusters. Without it a broker would gossip its pod's IP address.
fn gateway_address(cluster: &ValidCluster, expose: Option<&Expose>, host: &str) -> String {
    let balancer = expose
        .filter(|expose| expose.type_ == ServiceType::LoadBalancer && expose.advertise.is_none())
        .and_then(|_| {
            cluster
                .endpoints
                .gateway_external
                .first()?
                .split_once("://")
        });
    match balancer {
        Some((_, address)) => address.to_owned(),
        None => super::advertised(expose, host, names::GATEWAY_PORT),
    }
}
