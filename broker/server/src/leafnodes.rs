//! Converts the `leafnodes` block into the hub's types.

mod remotes;

use std::sync::Arc;

use anyhow::Context;
use pki::ocsp::clients::Registry;
use pki::tls;
use settings::Options;
use sockets::{LeafListener, LeafOptions};

use crate::transport;

/// Reads the certificates. Credentials files are read at each connect.
pub fn hub_options(
    options: &Options,
    ocsp_registry: &Arc<Registry>,
) -> anyhow::Result<LeafOptions> {
    let leafnodes = &options.leafnodes;
    let listener = leafnodes.port.map(|_| listener(options, ocsp_registry));
    let defaults = options.default_jetstream_domain.iter();
    let open = defaults.filter(|(_, domain)| domain.is_empty());
    let open: Vec<String> = open.map(|(account, _)| account.clone()).collect();
    // Only accounts without local JetStream use the hub's. Otherwise both sides would execute each request.
    let using_hub = open
        .iter()
        .filter(|it| !crate::accounts::may_have_jetstream(options, it));
    Ok(LeafOptions {
        configured: leafnodes.clone(),
        hub_jetstream_accounts: using_hub.cloned().collect(),
        listener: listener.transpose()?,
        remotes: remotes::of(leafnodes, ocsp_registry)?,
        open_jetstream_accounts: open,
        never_extends: options.jetstream.never_extends(),
        will_extend: options.jetstream.will_extend(),
        connect_error_reports: options.connect_error_reports,
        reconnect_error_reports: options.reconnect_error_reports,
    })
}

fn listener(options: &Options, ocsp_registry: &Arc<Registry>) -> anyhow::Result<LeafListener> {
    let configured = options.leafnodes.tls.as_ref();
    let encryption = configured.map(|tls| transport::accepting_tls(tls, ocsp_registry));
    Ok(LeafListener {
        tls: encryption.transpose().context("leafnodes tls")?,
        accepts: configured.map(tls::pin_check),
    })
}
