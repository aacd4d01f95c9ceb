//! Consumers with per-key order, fairness, priorities or a delivery rate.

use std::collections::BTreeMap;
use std::time::Duration;

use jetstream::consumer::{DeliveryRateInfo, SchedulingInfo};

use super::definitions::*;
use super::sheet::Sheet;
use super::{MAX_CLASSES, MAX_CONSUMERS, OTHER};

/// The class of subjects that match no priority. A filter has no spaces, so none has this label.
const LAST_CLASS: &str = "all other subjects";

/// Beyond the limits on series, counts are summed under [`OTHER`], and durations are the longest.
#[derive(Default)]
pub(super) struct SchedulingSeries {
    consumers: BTreeMap<[String; 3], Numbers>,
    passed_over: BTreeMap<[String; 4], Duration>,
    /// The throttled time and tenants.
    throttled: BTreeMap<[String; 3], (Duration, u64)>,
}

#[derive(Default)]
struct Numbers {
    active_keys: u64,
    blocked_keys: u64,
    oldest_blocked: Duration,
    delayed: u64,
    lanes: u64,
    is_held_back: bool,
}

impl SchedulingSeries {
    pub fn add(&mut self, names: [&str; 3], info: &SchedulingInfo) {
        let numbers = series(&mut self.consumers, names, MAX_CONSUMERS);
        numbers.active_keys += info.active_keys;
        numbers.blocked_keys += info.blocked_keys;
        numbers.delayed += info.delayed;
        numbers.lanes += info.lanes;
        numbers.is_held_back |= info.error.is_some();
        if let Some(oldest) = info.oldest_blocked.first() {
            numbers.oldest_blocked = numbers.oldest_blocked.max(duration(oldest.age_ns));
        }
        let [account, stream, consumer] = names;
        for class in &info.priorities {
            let label = match class.filter.as_str() {
                "" => LAST_CLASS,
                filter => filter,
            };
            let names = [account, stream, consumer, label];
            let longest = series(&mut self.passed_over, names, MAX_CLASSES);
            *longest = duration(class.passed_over_ns).max(*longest);
        }
    }

    pub fn add_rate(&mut self, names: [&str; 3], info: &DeliveryRateInfo) {
        let (time, tenants) = series(&mut self.throttled, names, MAX_CONSUMERS);
        *time += duration(info.throttled_ns);
        *tenants += info.throttled_tenants;
    }

    pub fn fill(&self, sheet: &mut Sheet) {
        for (names, (time, tenants)) in &self.throttled {
            let names = names.each_ref().map(String::as_str);
            sheet.put(&CONSUMER_THROTTLED, &names, time.as_secs_f64());
            sheet.count(&CONSUMER_THROTTLED_TENANTS, &names, *tenants);
        }
        for (names, numbers) in &self.consumers {
            let names = names.each_ref().map(String::as_str);
            sheet.count(&CONSUMER_ACTIVE_KEYS, &names, numbers.active_keys);
            sheet.count(&CONSUMER_BLOCKED_KEYS, &names, numbers.blocked_keys);
            let age = numbers.oldest_blocked.as_secs_f64();
            sheet.put(&CONSUMER_OLDEST_BLOCKED_KEY, &names, age);
            sheet.count(&CONSUMER_DELAYED, &names, numbers.delayed);
            sheet.count(&CONSUMER_LANES, &names, numbers.lanes);
            sheet.count(&CONSUMER_HELD_BACK, &names, numbers.is_held_back.into());
        }
        for (names, longest) in &self.passed_over {
            let names = names.each_ref().map(String::as_str);
            sheet.put(&CONSUMER_PASSED_OVER, &names, longest.as_secs_f64());
        }
    }
}

fn series<'a, T: Default, const N: usize>(
    all: &'a mut BTreeMap<[String; N], T>,
    names: [&str; N],
    limit: usize,
) -> &'a mut T {
    let names = if all.len() < limit { names } else { [OTHER; N] };
    all.entry(names.map(str::to_owned)).or_default()
}

fn duration(nanos: impl TryInto<u64>) -> Duration {
    Duration::from_nanos(nanos.try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use jetstream::consumer::{BlockedKey, PriorityInfo};

    use super::*;

    #[test]
    fn consumers_and_classes_beyond_the_limits_share_one_series() {
        let info = SchedulingInfo {
            blocked_keys: 2,
            oldest_blocked: vec![BlockedKey {
                age_ns: 1_500_000_000,
                ..BlockedKey::default()
            }],
            priorities: vec![PriorityInfo {
                passed_over_ns: 2_000_000_000,
                ..PriorityInfo::default()
            }],
            ..SchedulingInfo::default()
        };
        let (mut series, mut sheet) = (SchedulingSeries::default(), Sheet::default());
        for number in 0..MAX_CONSUMERS + 3 {
            series.add(["A", "S", &number.to_string()], &info);
        }
        series.fill(&mut sheet);
        let families = sheet.families();
        for (definition, limit, of_others) in [
            (&CONSUMER_BLOCKED_KEYS, MAX_CONSUMERS, 6.0),
            (&CONSUMER_OLDEST_BLOCKED_KEY, MAX_CONSUMERS, 1.5),
            (&CONSUMER_PASSED_OVER, MAX_CLASSES, 2.0),
        ] {
            let family = families.iter().find(|it| it.name() == definition.name);
            let samples = family.unwrap().get_metric();
            assert_eq!(samples.len(), limit + 1);
            assert_eq!(samples[limit].get_label()[2].value(), OTHER);
            assert_eq!(samples[limit].get_gauge().get_value(), of_others);
        }
    }
}
