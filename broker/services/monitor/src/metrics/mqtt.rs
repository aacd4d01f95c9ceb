//! The MQTT session stores that this server leads.

use mqtt::limits::Stats;

use super::definitions::*;
use super::sheet::Sheet;
use super::{MAX_ACCOUNTS, OTHER};

/// A metric, its `kind` label if it has one, and its value.
type Series = (&'static Definition, Option<&'static str>, fn(&Stats) -> u64);

const SERIES: &[Series] = &[
    (&MQTT_SESSIONS, None, |it| it.sessions),
    (&MQTT_SUBSCRIPTIONS, None, |it| it.subscriptions),
    (&MQTT_QUEUED, None, |it| it.queued_messages),
    (&MQTT_RETAINED, None, |it| it.retained_messages),
    (&MQTT_STATE_BYTES, None, |it| it.state_bytes),
    (&MQTT_REFUSED, Some("session"), |it| it.refused_sessions),
    (&MQTT_REFUSED, Some("subscription"), |it| {
        it.refused_subscriptions
    }),
    (&MQTT_REFUSED, Some("publish"), |it| it.refused_publishes),
    (&MQTT_REFUSED, Some("retained"), |it| it.refused_retained),
    (&MQTT_DROPPED, None, |it| it.dropped_messages),
    (&MQTT_EXPIRED, Some("message"), |it| it.expired_messages),
    (&MQTT_EXPIRED, Some("session"), |it| it.expired_sessions),
    (&MQTT_BACKLOG_BYTES, None, |it| it.backlog_bytes),
    (&MQTT_BACKLOG_LIMIT, None, |it| it.backlog_limit_bytes),
    (&MQTT_EVICTED, None, |it| it.evicted_sessions),
    (&MQTT_WITHHELD, None, |it| it.withheld_messages),
];

pub(super) fn fill(mut stores: Vec<(String, Stats)>, sheet: &mut Sheet) {
    stores.sort_by(|(one, _), (other, _)| one.cmp(other));
    let (named, rest) = stores.split_at(stores.len().min(MAX_ACCOUNTS));
    for (definition, kind, value) in SERIES {
        let mut put = |account: &str, value| {
            let labels: Vec<&str> = [account].into_iter().chain(*kind).collect();
            sheet.count(definition, &labels, value);
        };
        for (account, stats) in named {
            put(account, value(stats));
        }
        if !rest.is_empty() {
            let values = rest.iter().map(|(_, stats)| value(stats));
            put(OTHER, values.fold(0, u64::saturating_add));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_beyond_the_limit_are_summed() {
        let stats = Stats {
            expired_sessions: 2,
            backlog_bytes: 3,
            backlog_limit_bytes: 4,
            evicted_sessions: 5,
            withheld_messages: 6,
            ..Stats::default()
        };
        let stores = (0..MAX_ACCOUNTS + 3).map(|number| (format!("A{number}"), stats));
        let mut sheet = Sheet::default();
        fill(stores.collect(), &mut sheet);
        let page = prometheus::TextEncoder::new().encode_to_string(&sheet.families());
        let page = page.unwrap();
        let samples = page.lines().filter(|line| !line.starts_with('#'));
        assert_eq!(samples.count(), SERIES.len() * (MAX_ACCOUNTS + 1));
        assert!(page.contains("weir_mqtt_expired_total{account=\"other\",kind=\"session\"} 6\n"));
        for (name, value) in [
            ("backlog_bytes", 3),
            ("backlog_limit_bytes", 4),
            ("evicted_sessions_total", 5),
            ("withheld_messages_total", 6),
        ] {
            let line = format!("weir_mqtt_{name}{{account=\"A0\"}} {value}\n");
            assert!(page.contains(&line), "{line}");
        }
    }
}
