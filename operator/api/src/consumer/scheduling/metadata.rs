//! `scheduling` as the consumer metadata that brokers read.

use jetstream_api::keys::*;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::{OrderBy, PriorityClass, Scheduling};
use crate::FieldDiff;

impl Scheduling {
    /// The metadata keys of all settings.
    pub const KEYS: [&str; 11] = [
        ORDER_BY,
        ON_MAX_DELIVER,
        FAIR_BY,
        TENANT_CAP,
        PRIORITIES,
        PRIORITY_MODE,
        MAX_DELAYED,
        RATE,
        BURST,
        TENANT_RATE,
        TENANT_BURST,
    ];

    /// The settings that are set. Settings that differ only in the order of tokens give the same metadata.
    pub fn to_metadata(&self) -> Map<String, Value> {
        let classes = self.priorities.iter().map(|class| match class.weight {
            Some(weight) => format!("{}={weight}", class.filter),
            None => class.filter.clone(),
        });
        let settings = [
            (ORDER_BY, json!(self.order_by.as_ref().map(OrderBy::text))),
            (ON_MAX_DELIVER, json!(self.on_max_deliver)),
            (FAIR_BY, json!(self.fair_by)),
            (TENANT_CAP, json!(self.max_in_flight_per_tenant)),
            (PRIORITIES, json!(joined(classes))),
            (PRIORITY_MODE, json!(self.priority_mode)),
            (MAX_DELAYED, json!(self.max_delayed)),
            (RATE, json!(self.delivery_rate)),
            (BURST, json!(self.delivery_burst)),
            (TENANT_RATE, json!(self.delivery_rate_per_tenant)),
            (TENANT_BURST, json!(self.delivery_burst_per_tenant)),
        ];
        let texts = settings.into_iter().filter_map(|(key, value)| match value {
            Value::Null => None,
            Value::Number(number) => Some((key.to_owned(), number.to_string().into())),
            text => Some((key.to_owned(), text)),
        });
        texts.collect()
    }

    /// The settings in a consumer's metadata, not checked against the rules of the resource.
    ///
    /// # Errors
    /// The first key whose value cannot be parsed.
    pub fn from_metadata(metadata: &Value) -> Result<Scheduling, &'static str> {
        Ok(Scheduling {
            order_by: setting(metadata, ORDER_BY, OrderBy::parse)?,
            on_max_deliver: setting(metadata, ON_MAX_DELIVER, variant)?,
            fair_by: setting(metadata, FAIR_BY, |text| text.parse().ok())?,
            max_in_flight_per_tenant: setting(metadata, TENANT_CAP, |text| text.parse().ok())?,
            priorities: setting(metadata, PRIORITIES, classes)?.unwrap_or_default(),
            priority_mode: setting(metadata, PRIORITY_MODE, variant)?,
            max_delayed: setting(metadata, MAX_DELAYED, |text| text.parse().ok())?,
            delivery_rate: setting(metadata, RATE, rate)?,
            delivery_burst: setting(metadata, BURST, |text| text.parse().ok())?,
            delivery_rate_per_tenant: setting(metadata, TENANT_RATE, rate)?,
            delivery_burst_per_tenant: setting(metadata, TENANT_BURST, |text| text.parse().ok())?,
        })
    }

    /// The first immutable setting in which `desired` differs.
    pub fn immutable_change(&self, desired: &Scheduling) -> Option<FieldDiff> {
        let immutable = |settings: &Scheduling| {
            let filters = settings.priorities.iter().map(|it| it.filter.clone());
            [
                ("orderBy", settings.order_by.as_ref().map(OrderBy::text)),
                ("fairBy", settings.fair_by.map(|token| token.to_string())),
                ("priorities[].filter", joined(filters)),
            ]
        };
        let mut pairs = immutable(self).into_iter().zip(immutable(desired));
        let ((field, observed), (_, desired)) = pairs.find(|(old, new)| old != new)?;
        Some(FieldDiff {
            field: format!("scheduling.{field}"),
            observed: observed.unwrap_or_else(|| "none".to_owned()),
            desired: desired.unwrap_or_else(|| "none".to_owned()),
        })
    }
}

impl OrderBy {
    fn text(&self) -> String {
        let mut tokens = self.tokens.clone();
        tokens.sort_unstable();
        joined(tokens.iter().map(u8::to_string)).unwrap_or_else(|| "subject".to_owned())
    }

    fn parse(text: &str) -> Option<OrderBy> {
        if text == "subject" {
            return Some(OrderBy {
                subject: Some(true),
                tokens: Vec::new(),
            });
        }
        let tokens = text.split(',').map(|token| token.trim().parse().ok());
        Some(OrderBy {
            subject: None,
            tokens: tokens.collect::<Option<_>>()?,
        })
    }
}

/// `None` for no items.
fn joined(items: impl Iterator<Item = String>) -> Option<String> {
    items.reduce(|list, item| format!("{list},{item}"))
}

fn setting<T>(
    metadata: &Value,
    key: &'static str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, &'static str> {
    let parsed = |value: &Value| parse(value.as_str()?.trim());
    let value = metadata.get(key);
    value.map(|value| parsed(value).ok_or(key)).transpose()
}

fn rate(text: &str) -> Option<String> {
    text.contains('/').then(|| text.to_owned())
}

fn variant<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_value(text.into()).ok()
}

fn classes(text: &str) -> Option<Vec<PriorityClass>> {
    let class = |item: &str| {
        let (filter, weight) = match item.split_once('=') {
            Some((filter, weight)) => (filter, Some(weight.parse().ok()?)),
            None => (item, None),
        };
        let filter = filter.to_owned();
        Some(PriorityClass { filter, weight })
    };
    let items = text.split(|letter: char| letter == ',' || letter.is_whitespace());
    let items = items.filter(|item| !item.is_empty());
    let classes: Vec<PriorityClass> = items.map(class).collect::<Option<_>>()?;
    (!classes.is_empty()).then_some(classes)
}
