//! The part of `diagz` about accounts and their clients.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use budget::Share;
use diagnostics::{
    EVENT_SECONDS_MAX, Event, EventKind, Expiry, Load, Report, SharedInboxes, Subscriber, Usage,
};
use serde_json::Value;
use sockets::ConnectionSnapshot;
use wire::CloseReason;

use super::{LISTED_MAX, limit, unix_seconds};
use crate::{Sources, claims, connz, quotas};

/// A JWT with more time left is not reported.
const EXPIRY_SECONDS_MAX: f64 = 14.0 * 86_400.0;
/// A subscriber is reported as far behind once it reaches `max_pending` divided by this.
const PENDING_PARTS: usize = 4;

pub(super) fn fill(sources: &Sources, only: Option<&str>, report: &mut Report) {
    let is_shown = |account: &str| only.is_none_or(|only| only == account);
    let mut shares = sources.hub.router.memory().shares();
    shares.retain(|share| is_shown(share.account()));

    let quotas = quotas::fullest_first(sources, &shares).into_iter();
    let quotas = quotas
        .filter(|it| is_shown(&it.account))
        .map(|quota| Usage {
            resource: match quota.tier {
                Some(tier) => format!("{} of tier R{tier}", quota.resource),
                None => quota.resource.to_owned(),
            },
            account: quota.account,
            used: quota.used,
            limit: quota.limit,
        });
    report.quotas = quotas.take(LISTED_MAX).collect();
    let backlogs = mqtt_backlogs(sources).into_iter();
    let backlogs = backlogs.filter(|it| is_shown(&it.account));
    report.quotas.extend(backlogs.take(LISTED_MAX));

    report.events = events(sources, &shares);
    report
        .events
        .retain(|it| is_shown(&it.account) && it.age < EVENT_SECONDS_MAX);
    report.events.sort_by(|a, b| a.age.total_cmp(&b.age));
    limit(&mut report.events, &mut report.omitted);

    report.loads = loads(sources, only, &shares);
    let clients = connz::of_account(&sources.hub, only);
    report.slow_subscribers = slow_subscribers(sources, &clients);
    limit(&mut report.slow_subscribers, &mut report.omitted);
    report.shared_inboxes = shared_inboxes(&clients);
    // The rest does not count as omitted, which would make every diagnosis of such a broker incomplete.
    report.shared_inboxes.truncate(LISTED_MAX);
    report.expiries = expiries(sources, &clients, &shares);
    limit(&mut report.expiries, &mut report.omitted);
}

pub(super) fn add_names(sources: &Sources, report: &mut Report) {
    let accounts = (report.quotas.iter().map(|it| &it.account))
        .chain(report.expiries.iter().map(|it| &it.account))
        .chain(report.events.iter().map(|it| &it.account))
        .chain(report.loads.iter().map(|it| &it.account))
        .chain(report.slow_subscribers.iter().map(|it| &it.account))
        .chain(report.shared_inboxes.iter().map(|it| &it.account))
        .chain(report.replicas.iter().map(|it| &it.account))
        .chain(report.streams.iter().map(|it| &it.account))
        .chain(report.archive_losses.iter().map(|it| &it.account))
        .chain(report.consumers.iter().map(|it| &it.account));
    let names = accounts.map(|account| (account.clone(), sources.account_name(account)));
    report.account_names = names.filter(|(key, name)| key != name).collect();
}

/// The storage of the MQTT session stores that this server leads, the fullest first.
fn mqtt_backlogs(sources: &Sources) -> Vec<Usage> {
    let stores = sources.engine().map(|engine| engine.mqtt_stats());
    let backlogs = stores.into_iter().flatten().map(|(account, stats)| Usage {
        account,
        resource: diagnostics::MQTT_BACKLOG.to_owned(),
        used: stats.backlog_bytes,
        limit: stats.backlog_limit_bytes,
    });
    let mut backlogs = Vec::from_iter(backlogs.filter(|it| it.limit > 0));
    let part = |usage: &Usage| usage.used as f64 / usage.limit as f64;
    backlogs.sort_by(|a, b| part(b).total_cmp(&part(a)));
    backlogs
}

fn events(sources: &Sources, shares: &[Arc<Share>]) -> Vec<Event> {
    let refusals = shares.iter().flat_map(|share| {
        share.refusals().into_iter().map(|(reason, count)| Event {
            kind: EventKind::Refusal,
            account: share.account().to_owned(),
            reason: reason.label().to_owned(),
            count,
            age: share.time_since(reason).unwrap_or_default().as_secs_f64(),
            detail: reason.cause().to_owned(),
            remedy: Some(reason.remedy().to_owned()),
        })
    });
    let shared = &sources.hub.shared;
    let rejections = [
        (EventKind::Login, shared.login_failures()),
        (EventKind::Permission, shared.violations.all()),
    ];
    let rejections = rejections.into_iter().flat_map(|(kind, all)| {
        all.into_iter().map(move |one| Event {
            kind,
            account: one.account,
            reason: one.cause.to_owned(),
            count: one.count,
            age: one.last.elapsed().as_secs_f64(),
            detail: one.example,
            remedy: None,
        })
    });
    refusals.chain(rejections).collect()
}

fn loads(sources: &Sources, only: Option<&str>, shares: &[Arc<Share>]) -> Vec<Load> {
    let paused = BTreeMap::from_iter(shares.iter().map(|it| (it.account(), it.paused())));
    let mut accounts = match only {
        Some(account) => Vec::from_iter(sources.hub.account_snapshot(account)),
        None => sources.hub.account_snapshots(),
    };
    accounts.retain(|it| it.in_messages > 0 && it.name != sources.hub.router.system_account());
    let paused = |account: &str| paused.get(account).copied().unwrap_or_default();
    accounts.sort_by_key(|it| {
        Reverse((
            it.connections > 0,
            paused(&it.name) + it.throttled,
            it.in_bytes,
        ))
    });
    let loads = accounts.into_iter().take(LISTED_MAX).map(|account| Load {
        messages: account.in_messages,
        bytes: account.in_bytes,
        paused: paused(&account.name).as_secs_f64(),
        throttled: account.throttled.as_secs_f64(),
        account: account.name,
    });
    loads.collect()
}

fn slow_subscribers(sources: &Sources, clients: &[ConnectionSnapshot]) -> Vec<Subscriber> {
    let far_behind_bytes = sources.hub.shared.limits().max_pending / PENDING_PARTS;
    let slow = clients.iter().filter_map(|client| {
        let closed_age = client
            .stop
            .map(|at| at.elapsed().unwrap_or_default().as_secs_f64());
        let is_slow = match closed_age {
            Some(age) => {
                age < EVENT_SECONDS_MAX
                    && matches!(
                        client.reason,
                        Some(
                            CloseReason::SlowConsumerPendingBytes
                                | CloseReason::SlowConsumerWriteDeadline
                        )
                    )
            }
            None => client.pending_bytes > far_behind_bytes,
        };
        is_slow.then(|| Subscriber {
            account: client.account.clone(),
            client: format!(
                "{:.100} (cid {}, from {})",
                client.name,
                client.cid,
                client.peer.ip()
            )
            .trim_start()
            .to_owned(),
            pending_bytes: client.pending_bytes as u64,
            closed_age,
        })
    });
    let mut slow = Vec::from_iter(slow);
    slow.sort_by(|a, b| {
        a.closed_age
            .unwrap_or(0.0)
            .total_cmp(&b.closed_age.unwrap_or(0.0))
    });
    slow
}

fn shared_inboxes(clients: &[ConnectionSnapshot]) -> Vec<SharedInboxes> {
    let users = clients.iter().filter_map(|client| {
        let login = client.login.as_deref().filter(|_| client.stop.is_none())?;
        let name = match login.name_tag.is_empty() {
            true => &login.user,
            false => &login.name_tag,
        };
        login.permissions.shares_inboxes().then(|| SharedInboxes {
            account: client.account.clone(),
            user: format!("{name:.100}"),
        })
    });
    Vec::from_iter(BTreeSet::from_iter(users))
}

/// The JWTs of accounts and of connected users that expire soon, the earliest first.
fn expiries(
    sources: &Sources,
    clients: &[ConnectionSnapshot],
    shares: &[Arc<Share>],
) -> Vec<Expiry> {
    let accounts = shares.iter().filter_map(|share| {
        let claims = claims(&sources.token(share.account())?.text)?;
        jwt_expiry(share.account(), "account", &claims)
    });
    let soon = unix_seconds(SystemTime::now()) + EXPIRY_SECONDS_MAX;
    let mut seen = BTreeSet::new();
    let users = clients.iter().filter_map(|client| {
        let login = client.login.as_deref().filter(|_| client.stop.is_none())?;
        let end = login.expires_at_s.filter(|end| (*end as f64) < soon)?;
        let jwt = login
            .public_jwt
            .as_ref()
            .filter(|_| seen.insert((&login.user, end)))?;
        jwt_expiry(&client.account, "user", &claims(jwt)?)
    });
    let mut all = Vec::from_iter(accounts.chain(users));
    // Short-lived credentials would otherwise always be listed.
    all.retain(|it| it.lifetime.is_none_or(|lifetime| it.left < lifetime / 4.0));
    all.sort_by(|a, b| a.left.total_cmp(&b.left));
    all
}

pub(super) fn jwt_expiry(account: &str, kind: &str, claims: &Value) -> Option<Expiry> {
    let end = claims["exp"].as_f64().filter(|end| *end > 0.0)?;
    let left = end - unix_seconds(SystemTime::now());
    let name = claims["name"].as_str().or(claims["sub"].as_str())?;
    (left < EXPIRY_SECONDS_MAX).then(|| Expiry {
        account: account.to_owned(),
        what: format!("the JWT of {kind} {name:.100}"),
        is_certificate: false,
        left,
        lifetime: claims["iat"].as_f64().map(|start| end - start),
    })
}
