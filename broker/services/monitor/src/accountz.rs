//! `accountz` and `accstatz`: the accounts of this server.

mod built_in;
mod shared;

use std::collections::BTreeMap;
use std::slice;

use jetstream::timestamp::Timestamp;
use serde::Serialize;
use serde_json::Value;
use sockets::{AccountSnapshot, Traffic};

use crate::claims::claims;
use crate::options::{AccountStatzOptions, AccountzOptions};
use crate::query::BadRequest;
use crate::subsz::SublistStats;
use crate::{Sources, text};
pub use shared::{ExportInfo, ImportInfo, MappedTo};

#[derive(Debug, Serialize)]
pub struct Accountz {
    pub server_id: String,
    pub now: Timestamp,
    pub system_account: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accounts: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account_detail: Option<AccountInfo>,
}

#[serde_with::apply(BTreeMap => #[serde(skip_serializing_if = "BTreeMap::is_empty")])]
#[serde_with::apply(Vec => #[serde(skip_serializing_if = "Vec::is_empty")])]
#[derive(Debug, Serialize)]
pub struct AccountInfo {
    pub account_name: String,
    pub update_time: Timestamp,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_system: bool,
    pub expired: bool,
    pub complete: bool,
    pub jetstream_enabled: bool,
    pub leafnode_connections: usize,
    pub client_connections: usize,
    pub subscriptions: usize,
    pub mappings: BTreeMap<String, Vec<MappedTo>>,
    pub exports: Vec<ExportInfo>,
    pub imports: Vec<ImportInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jwt: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub issuer_key: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name_tag: String,
    pub tags: Vec<String>,
    /// The claims in `jwt`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decoded_jwt: Option<Value>,
    /// The reasons why `jwt` is not valid now.
    pub validation_result_jwt: Vec<Issue>,
    /// Keys of users, and up to when their tokens are revoked.
    pub revoked_user: BTreeMap<String, Timestamp>,
    pub sublist_stats: SublistStats,
    /// The responses that the account owes to other accounts, by reply subject.
    pub responses: BTreeMap<String, ImportInfo>,
}

#[derive(Debug, Serialize)]
pub struct Issue {
    pub description: &'static str,
    pub blocking: bool,
    /// Whether the issue depends on the current time.
    pub time_check: bool,
}

pub fn accountz(sources: &Sources, options: &AccountzOptions) -> Result<Accountz, BadRequest> {
    let hub = &sources.hub;
    let (accounts, account_detail) = match options.account.as_str() {
        "" => {
            let accounts = hub.router.accounts().into_iter();
            (accounts.map(|it| it.name().to_owned()).collect(), None)
        }
        name => (Vec::new(), Some(account_info(sources, name)?)),
    };
    Ok(Accountz {
        server_id: hub.shared.options().server.server_id.clone(),
        now: text::now(),
        system_account: hub.shared.options().system_account.clone(),
        accounts,
        account_detail,
    })
}

/// Details of one account.
pub fn account_info(sources: &Sources, name: &str) -> Result<AccountInfo, BadRequest> {
    let hub = &sources.hub;
    let found = hub
        .router
        .existing_account(name)
        .zip(hub.account_snapshot(name));
    let Some((account, snapshot)) = found else {
        return Err(BadRequest::new(format!("Account {name} does not exist")));
    };
    let engine = sources.engine();
    let sharing = hub.router.sharing(name);
    let system_account = &hub.shared.options().system_account;
    let is_system = name == system_account;
    let mut exports: Vec<_> = sharing.exports.iter().map(ExportInfo::from).collect();
    if is_system {
        exports.extend(built_in::exports(engine.is_some()));
    }
    let mut imports = shared::imports(hub, name, &sharing.imports);
    imports.extend(built_in::imports(name, system_account, engine.is_some()));
    let token = sources.token(name);
    let claims = token.as_ref().and_then(|token| claims(&token.text));
    let said = claims.clone().unwrap_or_default();
    let now = text::now();
    let updated = token.as_ref().map(|token| token.since);
    let tags = said["nats"]["tags"].as_array().into_iter().flatten();
    let revoked = said["nats"]["revocations"]
        .as_object()
        .into_iter()
        .flatten();
    Ok(AccountInfo {
        account_name: name.to_owned(),
        update_time: text::timestamp(updated.unwrap_or(sources.facts().config_load_time)),
        is_system,
        expired: is_past(&said["exp"], now),
        complete: true,
        jetstream_enabled: engine
            .is_some_and(|engine| engine.accounts().account_limits(name).is_some()),
        leafnode_connections: snapshot.leafnodes,
        client_connections: snapshot.connections,
        subscriptions: snapshot.subscriptions,
        mappings: shared::mappings(&account),
        exports,
        imports,
        jwt: token.map(|token| token.text),
        issuer_key: said["iss"].as_str().unwrap_or_default().to_owned(),
        name_tag: snapshot.tag,
        tags: tags
            .filter_map(|tag| tag.as_str().map(str::to_owned))
            .collect(),
        revoked_user: revoked
            .map(|(user, at_s)| (user.clone(), until(at_s)))
            .collect(),
        validation_result_jwt: issues(&said, now),
        decoded_jwt: claims,
        sublist_stats: SublistStats::new(snapshot.subscriptions, slice::from_ref(&account)),
        responses: shared::responses(&account),
    })
}

/// Converts a JWT time, which is in seconds.
fn until(at_s: &Value) -> Timestamp {
    Timestamp(at_s.as_i64().unwrap_or(0).saturating_mul(1_000_000_000))
}

pub(crate) fn has_expired(sources: &Sources, account: &str) -> bool {
    let claims = sources.token(account).and_then(|token| claims(&token.text));
    claims.is_some_and(|claims| is_past(&claims["exp"], text::now()))
}

fn is_past(at_s: &Value, now: Timestamp) -> bool {
    at_s.as_i64().is_some_and(|at_s| at_s > 0) && until(at_s) < now
}

/// The time-dependent problems of a token's claims. Everything else was validated when the token was accepted.
fn issues(claims: &Value, now: Timestamp) -> Vec<Issue> {
    let found = [
        (is_past(&claims["exp"], now), "claim is expired"),
        (until(&claims["nbf"]) > now, "claim is not yet valid"),
    ];
    let issue = |(_, description)| Issue {
        description,
        blocking: false,
        time_check: true,
    };
    found
        .into_iter()
        .filter(|found| found.0)
        .map(issue)
        .collect()
}

#[derive(Debug, Serialize)]
pub struct AccountStatz {
    pub server_id: String,
    pub now: Timestamp,
    pub account_statz: Vec<AccountStat>,
}

#[derive(Debug, Serialize)]
pub struct AccountStat {
    pub acc: String,
    pub name: String,
    pub conns: usize,
    pub leafnodes: usize,
    pub total_conns: usize,
    pub num_subscriptions: usize,
    pub sent: DataStats,
    pub received: DataStats,
    pub slow_consumers: u64,
}

/// Message and byte counts, with the share that crossed links between servers.
#[serde_with::skip_serializing_none]
#[derive(Debug, Default, Serialize)]
pub struct DataStats {
    pub msgs: u64,
    pub bytes: u64,
    pub gateways: Option<MsgBytes>,
    pub routes: Option<MsgBytes>,
    pub leafs: Option<MsgBytes>,
}

#[derive(Debug, Default, Serialize)]
pub struct MsgBytes {
    pub msgs: u64,
    pub bytes: u64,
}

impl From<Traffic> for MsgBytes {
    fn from(traffic: Traffic) -> MsgBytes {
        MsgBytes {
            msgs: traffic.messages,
            bytes: traffic.bytes,
        }
    }
}

impl DataStats {
    pub fn new(msgs: u64, bytes: u64) -> DataStats {
        DataStats {
            msgs,
            bytes,
            ..DataStats::default()
        }
    }

    fn of_account(msgs: u64, bytes: u64, [routes, leafs, gateways]: [Traffic; 3]) -> DataStats {
        DataStats {
            gateways: Some(gateways.into()),
            routes: Some(routes.into()),
            leafs: Some(leafs.into()),
            ..DataStats::new(msgs, bytes)
        }
    }
}

impl From<AccountSnapshot> for AccountStat {
    fn from(snapshot: AccountSnapshot) -> AccountStat {
        let received = (snapshot.in_messages, snapshot.in_bytes);
        let sent = (snapshot.out_messages, snapshot.out_bytes);
        let links_in = [snapshot.routed_in, snapshot.leaf_in, snapshot.gateway_in];
        let links_out = [snapshot.routed_out, snapshot.leaf_out, snapshot.gateway_out];
        AccountStat {
            acc: snapshot.name,
            name: snapshot.tag,
            conns: snapshot.connections,
            leafnodes: snapshot.leafnodes,
            total_conns: snapshot.connections + snapshot.leafnodes,
            num_subscriptions: snapshot.subscriptions,
            sent: DataStats::of_account(sent.0, sent.1, links_out),
            received: DataStats::of_account(received.0, received.1, links_in),
            slow_consumers: snapshot.slow_consumers,
        }
    }
}

/// The traffic of the accounts. Accounts without connections are left out unless they are requested.
pub fn account_statz(sources: &Sources, options: &AccountStatzOptions) -> AccountStatz {
    let hub = &sources.hub;
    let snapshots: Vec<AccountSnapshot> = match options.accounts.as_slice() {
        [] => hub.account_snapshots(),
        [name] => hub.account_snapshot(name).into_iter().collect(),
        names => {
            let mut all = hub.account_snapshots();
            all.retain(|snapshot| names.contains(&snapshot.name));
            all
        }
    };
    let is_shown = |snapshot: &AccountSnapshot| {
        options.include_unused || snapshot.connections + snapshot.leafnodes > 0
    };
    AccountStatz {
        server_id: hub.shared.options().server.server_id.clone(),
        now: text::now(),
        account_statz: snapshots
            .into_iter()
            .filter(is_shown)
            .map(AccountStat::from)
            .collect(),
    }
}

/// The traffic of one account.
pub fn account_stat(sources: &Sources, name: &str) -> Option<AccountStat> {
    sources.hub.account_snapshot(name).map(AccountStat::from)
}
