//! Checks of accounts and their clients: quotas, refusals, logins, load and expiry.

use std::collections::BTreeMap;

use diagnostics::{Event, EventKind, Expiry, Load, Report, SharedInboxes, Subscriber, Usage};

use crate::brokers::{FULL, describe};
use crate::finding::ACCOUNT;
use crate::text::{bytes, counted, duration};
use crate::{Check, Finding, Observation, Sample};

/// An event older than this is reported as a note instead of a finding.
pub const RECENT_SECONDS_MAX: f64 = 45.0;
/// The fraction at which a quota counts as nearly full. The alerts use the same threshold.
const QUOTA_NEARLY_FULL: f64 = 0.8;
/// The same for the storage of MQTT sessions. A backlog is reported earlier, because only its devices can drain it.
const MQTT_BACKLOG_HIGH: f64 = 0.5;
const CERTIFICATE_SECONDS_MIN: f64 = 14.0 * 86_400.0;
/// The least waiting time that is reported, in seconds per second, summed over an account's connections.
const WAITING_MIN: f64 = 0.1;
/// A heavy tenant sends at least this part of all messages or bytes.
const HEAVY_SHARE_MIN: f64 = 0.8;
/// Above either of these rates, the busiest account gets a note even if no connection is waiting.
const BUSY_MESSAGES_MIN: f64 = 20_000.0;
const BUSY_BYTES_MIN: f64 = 20e6;

pub fn examine(observation: &Observation) -> Vec<Finding> {
    let mut found = load(observation);
    for sample in &observation.samples {
        let report = &sample.latest;
        found.extend(report.events.iter().filter_map(|it| event(sample, it)));
        found.extend(
            report
                .slow_subscribers
                .iter()
                .filter_map(|it| subscriber(sample, it)),
        );
        found.extend(report.shared_inboxes.iter().map(shared_inboxes));
        let unattended = report.expiries.iter().filter(|it| {
            !observation.renews_credentials || it.account.is_empty() || it.left <= 0.0
        });
        found.extend(unattended.filter_map(|it| expiry(report, it)));
    }
    let quotas = observation.reports().flat_map(|report| &report.quotas);
    let mut quotas = Vec::from_iter(
        quotas
            .chain(&observation.listing.quotas)
            .filter(|it| it.limit > 0),
    );
    quotas.sort_by(|a, b| part(b).total_cmp(&part(a)));
    let mut reported = std::collections::BTreeSet::new();
    quotas.retain(|it| part(it) >= threshold(it) && reported.insert((&it.account, &it.resource)));
    found.extend(quotas.into_iter().map(|usage| quota(observation, usage)));
    found
}

fn part(usage: &Usage) -> f64 {
    usage.used as f64 / usage.limit as f64
}

fn threshold(usage: &Usage) -> f64 {
    match usage.resource.as_str() {
        diagnostics::MQTT_BACKLOG => MQTT_BACKLOG_HIGH,
        _ => QUOTA_NEARLY_FULL,
    }
}

fn about(account: &str, check: Check, title: &str, evidence: String) -> Finding {
    Finding::new(check, ACCOUNT.to_owned(), title, evidence).in_account(account)
}

/// A note, because the permissions do what their author wrote.
fn shared_inboxes(shared: &SharedInboxes) -> Finding {
    Finding::new(
        Check::SharedInboxes,
        format!("user {}", shared.user),
        "can read other users' replies",
        "its subscriptions are restricted, but cover every inbox of the account",
    )
    .in_account(&shared.account)
    .note_if(true)
}

/// The reason under which a quota refuses work.
fn refusal_of(resource: &str) -> &str {
    match resource.split(' ').next() {
        Some("file_bytes" | "memory_bytes") => "account_storage",
        Some("state_bytes") => "state_quota",
        Some("connections") => "account_connections",
        Some("streams") => "max_streams",
        _ => "",
    }
}

fn quota(observation: &Observation, usage: &Usage) -> Finding {
    if usage.resource == diagnostics::MQTT_BACKLOG {
        let (check, title) = match part(usage) < FULL {
            true => (Check::MqttBacklogHigh, "MQTT backlog high"),
            false => (Check::MqttBacklogFull, "MQTT backlog full"),
        };
        return about(&usage.account, check, title, describe(usage));
    }
    let events = observation.reports().flat_map(|report| &report.events);
    let refusals = events.filter(|it| {
        it.account == usage.account
            && it.reason == refusal_of(&usage.resource)
            && it.age < RECENT_SECONDS_MAX
    });
    let finding = match refusals.map(|it| it.count).sum() {
        0 if part(usage) < FULL => about(
            &usage.account,
            Check::QuotaNearlyFull,
            "quota nearly full",
            describe(usage),
        ),
        0 => about(
            &usage.account,
            Check::QuotaFull,
            "quota full",
            describe(usage),
        ),
        count => about(
            &usage.account,
            Check::QuotaFull,
            "quota full",
            format!("{}; {} so far", describe(usage), counted(count, "refusal")),
        ),
    };
    finding.keyed(&usage.resource)
}

fn event(sample: &Sample, event: &Event) -> Option<Finding> {
    let (check, title) = match (event.kind, event.reason.as_str()) {
        // Skip these refusals. The first two mean a slow subscriber, which another check reports by name. The other two
        // are routine.
        (
            EventKind::Refusal,
            "max_pending" | "write_deadline" | "stale_connection" | "stream_rate",
        )
        | (EventKind::Unknown, _) => return None,
        (EventKind::Refusal, reason) => (Check::WorkRefused, format!("work refused ({reason})")),
        (EventKind::Login, cause) => (Check::LoginsFailing, format!("logins failing ({cause})")),
        (EventKind::Permission, operation) => {
            (Check::PermissionsDenied, format!("{operation} denied"))
        }
    };
    let count = |report: &Report| {
        let mut all = report.events.iter();
        let same = all.find(|it| {
            (it.kind, &it.account, &it.reason) == (event.kind, &event.account, &event.reason)
        });
        Some(same.map_or(0.0, |it| it.count as f64))
    };
    // For these limits, the usage shows whether the limit is still reached. So their refusals count as over as soon as
    // they stop.
    let has_usage = matches!(
        &*event.reason,
        "account_storage" | "server_storage" | "disk_full" | "account_connections" | "stream_full"
    );
    let is_over = event.age >= RECENT_SECONDS_MAX || has_usage && sample.rate(count) == Some(0.0);
    let evidence = format!(
        "{}; {} on {}, the last about {} ago",
        event.detail,
        counted(event.count, "time"),
        sample.latest.server,
        duration(event.age.max(1.0))
    );
    Some(
        about(&event.account, check, &title, evidence)
            .keyed(&event.reason)
            .with_remedy(event.remedy.as_deref())
            // Without that index, lookups are slower, but none fails.
            .note_if(is_over || event.reason == "wildcard_index"),
    )
}

fn subscriber(sample: &Sample, client: &Subscriber) -> Option<Finding> {
    let (server, is_same) = (&sample.latest.server, |it: &Subscriber| {
        it.client == client.client
    });
    let evidence = match client.closed_age {
        Some(age) => format!(
            "{server} disconnected it {} ago, and dropped its pending messages",
            duration(age)
        ),
        None if sample.confirms(|earlier| earlier.slow_subscribers.iter().any(is_same)) => {
            format!("{} wait for it on {server}", bytes(client.pending_bytes))
        }
        None => return None,
    };
    let finding = Finding::new(
        Check::SlowSubscriber,
        format!("client {}", client.client),
        "slow subscriber",
        evidence,
    );
    Some(
        finding
            .in_account(&client.account)
            .note_if(client.closed_age >= Some(RECENT_SECONDS_MAX)),
    )
}

fn expiry(report: &Report, expiry: &Expiry) -> Option<Finding> {
    let object = match expiry.is_certificate {
        true => format!("{} of broker {}", expiry.what, report.server),
        false => expiry.what.clone(),
    };
    let mut finding = expiring(object, expiry.left).in_account(&expiry.account);
    if !expiry.is_certificate {
        Check::LoginsFailing
            .runbook()
            .clone_into(&mut finding.runbook);
    }
    (expiry.left < CERTIFICATE_SECONDS_MIN).then_some(finding)
}

pub fn expiring(object: String, left: f64) -> Finding {
    match left > 0.0 {
        true => Finding::new(
            Check::ExpiresSoon,
            object,
            "expires soon",
            format!("it expires in {}", duration(left)),
        ),
        false => Finding::new(
            Check::Expired,
            object,
            "expired",
            format!("it expired {} ago", duration(-left)),
        ),
    }
}

/// Rates per second, summed over all brokers.
#[derive(Clone, Copy, Default)]
struct Rates {
    messages: f64,
    bytes: f64,
    paused: f64,
    throttled: f64,
}

fn load(observation: &Observation) -> Vec<Finding> {
    let mut accounts = BTreeMap::<&str, Rates>::new();
    for sample in &observation.samples {
        for load in &sample.latest.loads {
            let rate = |counter: fn(&Load) -> f64| {
                let of_account = |report: &Report| {
                    report
                        .loads
                        .iter()
                        .find(|it| it.account == load.account)
                        .map(counter)
                };
                sample.rate(of_account).unwrap_or_default()
            };
            let sum = accounts.entry(&load.account).or_default();
            sum.messages += rate(|it| it.messages as f64);
            sum.bytes += rate(|it| it.bytes as f64);
            sum.paused += rate(|it| it.paused);
            sum.throttled += rate(|it| it.throttled);
        }
    }
    let total = |field: fn(&Rates) -> f64| accounts.values().map(field).sum::<f64>();
    let is_shared = accounts.values().filter(|it| it.messages > 0.0).count() > 1;
    let found = accounts.iter().filter_map(|(account, rates)| {
        let traffic = format!(
            "it sends {:.0} messages and {} a second",
            rates.messages,
            bytes(rates.bytes as u64)
        );
        let is_dominant = rates.messages >= HEAVY_SHARE_MIN * total(|it| it.messages)
            || rates.bytes >= HEAVY_SHARE_MIN * total(|it| it.bytes);
        let finding = |title, evidence| about(account, Check::HeavyTenant, title, evidence);
        if rates.throttled >= WAITING_MIN {
            let remedy = "Raise the Account's rateLimits, unless that is intended.";
            Some(
                finding("at its rate limit", traffic)
                    .with_remedy(Some(remedy))
                    .note_if(true),
            )
        } else if rates.paused >= WAITING_MIN {
            // An account that only slows itself down may be loading data on purpose.
            let evidence = format!("{traffic}, and its publishers wait for full queues");
            Some(finding("heavy load", evidence).note_if(!is_dominant || !is_shared))
        } else {
            let is_busy = rates.messages >= BUSY_MESSAGES_MIN || rates.bytes >= BUSY_BYTES_MIN;
            (is_dominant && is_busy).then(|| finding("heavy load", traffic).note_if(true))
        }
    });
    found.collect()
}
