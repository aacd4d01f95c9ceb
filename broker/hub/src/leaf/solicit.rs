//! Dialling a hub, up to the point where the session starts.

use std::{io, sync::Arc};

use websocket::client::Request;
use wire::{ConnectOptions, ServerInfo, route::encode};

use super::Negotiated;

use super::Leaves;
use crate::{
    address::host_and_port,
    link::PROTOCOL,
    link::{self, Handshake, refused, with_timeout},
    options::{LeafRemote, LeafUrl, Proof},
};

/// A connection on which `CONNECT` has been sent.
pub(super) struct Solicited {
    pub handshake: Handshake,
    pub info: ServerInfo,
    pub compression: Negotiated,
}

/// The hub's certificate must be valid for `tls_name`.
pub(super) async fn solicit(
    leaves: &Arc<Leaves>,
    remote: &LeafRemote,
    url: &LeafUrl,
    tls_name: &str,
) -> io::Result<Solicited> {
    let terms = &remote.terms;
    if !leaves
        .shared
        .authenticator()
        .load_account(&terms.account)
        .await
    {
        return Err(refused(format!("account {:?} not found", terms.account)));
    }
    let mut handshake = match &terms.proxy {
        Some(proxy) => {
            Handshake::tunnel(proxy, remote.proxy_tls.as_ref(), &url.host, url.port).await?
        }
        None => Handshake::dial(&url.host, url.port, terms.dial_timeout).await?,
    };
    let tls = || {
        let missing = || refused("the remote server requires TLS: add a tls block to the remote");
        remote.tls.as_ref().ok_or_else(missing)
    };
    if terms.tls_first || terms.requires_tls && url.websocket_path.is_some() {
        handshake = handshake.connect_tls(tls()?, tls_name).await?;
    }
    if let Some(path) = &url.websocket_path {
        let request = Request {
            host: &host_and_port(&url.host, url.port),
            path: &format!("{}/leafnode", path.trim_end_matches('/')),
            compression: terms.websocket_compression,
            no_masking: terms.websocket_no_masking,
        };
        let upgrade = handshake.upgrade_to_websocket(&request, leaves.shared.limits().max_payload);
        handshake = with_timeout(terms.first_info_timeout, "WebSocket handshake", upgrade).await?;
    }
    let mut info = handshake.read_info(terms.first_info_timeout).await?;
    if info.client_id == 0 || info.leafnode_urls.is_empty() && !info.info_on_connect {
        return Err(refused("attempted to connect to wrong port"));
    }
    if (info.tls_required || terms.requires_tls)
        && handshake.tls.is_none()
        && !handshake.is_websocket
    {
        if !info.tls_required {
            return Err(refused(
                "TLS is configured, but the remote server does not offer it",
            ));
        }
        handshake = handshake.connect_tls(tls()?, tls_name).await?;
    }
    let compression = Negotiated::new(&terms.compression, &info.compression, &handshake);
    if let Some(level) = &compression.level {
        let own = ServerInfo {
            compression: compression.announced().to_owned(),
            ..leaves.info()
        };
        handshake.write_info(&own).await?;
        handshake = handshake.compress(level.clone());
        info = handshake
            .read_info(terms.first_info_timeout + super::session::ESTABLISH_TIMEOUT)
            .await?;
    }
    let proof = match remote.signer.clone() {
        Some(signer) => {
            let nonce = info.nonce.clone();
            // A signed claim is JSON; a hub must not get one signed by passing it off as a nonce.
            if nonce.starts_with('{') {
                return Err(refused("invalid nonce"));
            }
            tokio::task::spawn_blocking(move || signer(&nonce)).await??
        }
        None => Proof::default(),
    };
    let mut line = Vec::new();
    encode::connect(
        &mut line,
        &connect(leaves, remote, url, proof, &compression),
    );
    handshake.write(&line).await?;
    Ok(Solicited {
        handshake,
        info,
        compression,
    })
}

fn connect(
    leaves: &Leaves,
    remote: &LeafRemote,
    url: &LeafUrl,
    proof: Proof,
    compression: &Negotiated,
) -> ConnectOptions {
    let (terms, server, jetstream) = (
        &remote.terms,
        &leaves.shared.options().server,
        leaves.shared.jetstream(),
    );
    // A discovered address has no user of its own.
    let user = url
        .user
        .as_ref()
        .or_else(|| terms.urls.iter().find_map(|url| url.user.as_ref()));
    let (user, password) = user.cloned().unwrap_or_default();
    ConnectOptions {
        verbose: false,
        pedantic: false,
        echo: false,
        nkey: proof.nkey,
        jwt: proof.jwt,
        sig: proof.sig,
        auth_token: if password.is_none() {
            user.clone()
        } else {
            String::new()
        },
        user,
        pass: password.unwrap_or_default(),
        name: server.server_name.clone(),
        version: server.version.clone(),
        protocol: i64::from(PROTOCOL),
        headers: !leaves.shared.limits().no_header_support,
        server_id: server.server_id.clone(),
        cluster: leaves.cluster_name(),
        remote_account: terms.account.clone(),
        domain: jetstream.domain.clone(),
        is_hub: terms.is_hub,
        jetstream: jetstream.is_on,
        deny_pub: terms.deny_imports.clone(),
        isolate: terms.request_isolation,
        compress_mode: compression.name().to_owned(),
        weir_link: link::VERSION,
        ..ConnectOptions::default()
    }
}
