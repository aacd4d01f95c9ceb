//! `ACCESSZ`: the account JWT and the configuration that are in effect, for `weir access`.

use std::collections::BTreeSet;

use diagnostics::access::Report;
use serde::Deserialize;

use crate::Sources;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct AccesszOptions {
    pub account: String,
}

/// Reads the configuration file, so it blocks.
pub fn accessz(sources: &Sources, options: &AccesszOptions) -> Report {
    let hub = &sources.hub;
    let facts = sources.facts();
    let members = sources.engine().map(|engine| engine.members());
    let members = members.unwrap_or_default();
    // Without JetStream's membership, only the configured routes show that a server is missing.
    let routes = match members.is_empty() {
        true => BTreeSet::from_iter(&facts.cluster_urls).len(),
        false => 0,
    };
    let mut peers: BTreeSet<String> = members.into_iter().map(|(name, _)| name).collect();
    peers.extend(hub.routes.peers().iter().map(|it| it.server_name.clone()));
    let gateways = hub.gateways.snapshots().into_iter();
    let gateways_down = gateways.filter(|gateway| gateway.outbound.is_none());
    let jetstream = facts.jetstream.as_ref();
    let domain = jetstream.map(|jetstream| jetstream.config.domain.clone());
    Report {
        server: hub.shared.options().server.server_name.clone(),
        uses_jwts: facts.has_account_jwts,
        has_account_server: facts.has_account_server,
        jwt: sources.token(&options.account).map(|token| token.text),
        installed: sources.installed(&options.account),
        unsaved_accounts: sources.trust().unsaved_accounts,
        configuration: sources.configuration(),
        domain: domain.unwrap_or_default(),
        peers: peers.into_iter().collect(),
        servers: routes.max(sources.other_servers() + 1),
        gateways_down: gateways_down.map(|gateway| gateway.name).collect(),
    }
}
