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
    options::{LeafRemote, LeafUrl, SignedCredentials},
};

/// Returns a connection on which `CONNECT` has been sent. The hub's certificate must be valid for `tls_name`.
pub(super) async fn solicit(
    leaves: &Arc<Leaves>,
    remote: &LeafRemote,
    url: &LeafUrl,
    tls_name: &str,
) -> io::Result<(Handshake, ServerInfo, Negotiated)> {
    let (settings, configured) = (&remote.settings, &remote.settings.configured);
    if !leaves
        .shared
        .authenticator()
        .load_account(&configured.account)
        .await
    {
        return Err(refused(format!(
            "account {:?} not found",
            configured.account
        )));
    }
    let mut handshake = match &settings.proxy {
        Some(proxy) => {
            Handshake::tunnel(proxy, remote.proxy_tls.as_ref(), &url.host, url.port).await?
        }
        None => Handshake::dial(&url.host, url.port, settings.dial_timeout).await?,
    };
    let tls = || {
        let missing = || refused("the remote server requires TLS: add a tls block to the remote");
        remote.tls.as_ref().ok_or_else(missing)
    };
    if let Some(path) = &url.websocket_path {
        let failed = |error| refused(format!("Error soliciting websocket connection: {error}"));
        if settings.tls_first || settings.requires_tls {
            handshake = handshake
                .connect_tls(tls()?, tls_name)
                .await
                .map_err(failed)?;
        }
        let request = Request {
            host: &host_and_port(&url.host, url.port),
            path: &format!("{}/leafnode", path.trim_end_matches('/')),
            compression: configured.websocket_compression,
            no_masking: configured.websocket_no_masking,
        };
        let upgrade = handshake.upgrade_to_websocket(&request, leaves.shared.limits().max_payload);
        handshake = with_timeout(
            configured.first_info_timeout,
            "WebSocket handshake",
            upgrade,
        )
        .await
        .map_err(failed)?;
    } else if settings.tls_first {
        handshake = handshake.connect_tls(tls()?, tls_name).await?;
    }
    let mut info = handshake.read_info(configured.first_info_timeout).await?;
    if info.client_id == 0 || info.leafnode_urls.is_none() && !info.info_on_connect {
        return Err(refused("attempted to connect to wrong port"));
    }
    if (info.tls_required || settings.requires_tls)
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
    let compression = Negotiated::new(&configured.compression, &info.compression, &handshake);
    if let Some(level) = &compression.level {
        let own = ServerInfo {
            compression: compression.announced().to_owned(),
            ..leaves.info()
        };
        handshake.write_info(&own).await?;
        handshake = handshake.compress(level.clone());
        info = handshake
            .read_info(configured.first_info_timeout + super::session::ESTABLISH_TIMEOUT)
            .await?;
    }
    let credentials = match remote.signer.clone() {
        Some(signer) => {
            let nonce = info.nonce.clone();
            // A signed claim is JSON; a hub must not get one signed by passing it off as a nonce.
            if nonce.starts_with('{') {
                return Err(refused("invalid nonce"));
            }
            tokio::task::spawn_blocking(move || signer(&nonce)).await??
        }
        None => SignedCredentials::default(),
    };
    let mut line = Vec::new();
    encode::connect(
        &mut line,
        &connect(leaves, remote, url, credentials, &compression, &info),
    );
    handshake.write(&line).await?;
    Ok((handshake, info, compression))
}

fn connect(
    leaves: &Leaves,
    remote: &LeafRemote,
    url: &LeafUrl,
    credentials: SignedCredentials,
    compression: &Negotiated,
    hub: &ServerInfo,
) -> ConnectOptions {
    let (settings, configured) = (&remote.settings, &remote.settings.configured);
    let (server, jetstream) = (&leaves.shared.options().server, leaves.shared.jetstream());
    // A discovered address has no user of its own.
    let user = url
        .user
        .as_ref()
        .or_else(|| settings.urls.iter().find_map(|url| url.user.as_ref()));
    let (user, password) = user.cloned().unwrap_or_default();
    let mut cluster = leaves.cluster_name();
    if cluster.is_empty() && !configured.is_hub && hub.weir_link == 0 {
        // nats-server recognises the origin of a message only by its cluster name. Without one, it can choose a queue
        // member behind the link that the message came from, and then drops the message.
        cluster = format!("{}/{}", server.server_name, configured.account).replace(' ', "_");
    }
    ConnectOptions {
        verbose: false,
        pedantic: false,
        echo: false,
        nkey: credentials.nkey,
        jwt: credentials.jwt,
        sig: credentials.sig,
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
        cluster,
        remote_account: configured.account.clone(),
        domain: jetstream.domain.clone(),
        is_hub: configured.is_hub,
        jetstream: jetstream.is_on,
        deny_pub: configured.deny_imports.clone(),
        isolate: configured.request_isolation,
        compress_mode: compression.name().to_owned(),
        weir_link: link::VERSION,
        weir_sends_api: (leaves.options().hub_jetstream_accounts).contains(&configured.account),
        ..ConnectOptions::default()
    }
}
