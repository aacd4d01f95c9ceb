//! Exports the policies of an account.

use api::Kind;
use client::policies::{LIST, PROBE_TIMEOUT};
use jetstream_api::keys::{ARCHIVE_AFTER, DENY_DELETE, DENY_PURGE, LEASES, STALE_READS};
use jetstream_api::policy::Policy;
use serde_json::{Map, Value, json};

use super::{Export, Exported, Names, PAGES_MAX, spec, unreadable};
use crate::broker::RequestError;
use crate::observe::Observer;
use crate::policies::differences;
use crate::validate::policy_settings;

/// The fields that a Policy shares with a Stream or a Consumer.
const SHARED_FIELDS: [&str; 5] = [
    "deadLetter",
    "retry",
    "scheduling",
    "rateLimits",
    "acceptDeadLettersFrom",
];

/// Servers without the API have no policies.
pub(super) async fn all(
    observer: Observer<'_>,
    export: &Export,
    names: &mut Names,
) -> Result<Vec<Exported>, RequestError> {
    let subject = observer.subject(LIST);
    let probe = observer
        .broker
        .request(observer.caller, &subject, Vec::new(), PROBE_TIMEOUT);
    if matches!(probe.await, Err(RequestError::NoAnswer { .. })) {
        return Ok(Vec::new());
    }
    let policies: Vec<Policy> = observer.list_pages(LIST, "policies", PAGES_MAX).await?;
    Ok(policies
        .iter()
        .map(|policy| one(export, policy, names))
        .collect())
}

fn one(export: &Export, policy: &Policy, names: &mut Names) -> Exported {
    let mut document = export.document(Kind::Policy, &policy.name, fields(policy));
    // A Policy applies to its Account's own domain.
    if let Some(spec) = document["spec"].as_object_mut() {
        spec.remove("domain");
    }
    let lost = match api::parse_document(document.clone()) {
        Ok(api::Resource::Policy(resource)) => {
            let expressed = Policy {
                settings: policy_settings(&resource.spec),
                ..policy.clone()
            };
            Vec::from_iter(
                differences(&expressed, policy)
                    .into_iter()
                    .map(|it| it.field),
            )
        }
        _ => unreadable(),
    };
    export.named(Kind::Policy, &policy.name, document, lost, names)
}

fn fields(policy: &Policy) -> Map<String, Value> {
    let config = json!({"metadata": policy.settings});
    let mut fields = spec::stream(&config);
    fields.extend(spec::consumer(&config));
    fields.retain(|name, _| SHARED_FIELDS.contains(&name.as_str()));
    fields.insert("name".to_owned(), json!(policy.name));
    fields.insert("streams".to_owned(), json!(policy.streams));
    if !policy.consumers.is_empty() {
        fields.insert("consumers".to_owned(), json!(policy.consumers));
    }
    if let Some(after) = policy.settings.get(ARCHIVE_AFTER) {
        fields.insert("archive".to_owned(), json!({"after": after}));
    }
    for (key, field) in [(DENY_DELETE, "denyDelete"), (DENY_PURGE, "denyPurge")] {
        if config["metadata"][key] == "true" {
            fields.insert(field.to_owned(), json!(true));
        }
    }
    for (key, field) in [(LEASES, "leases"), (STALE_READS, "staleReads")] {
        if let Some(value) = policy.settings.get(key) {
            fields.insert(field.to_owned(), json!(value == "true"));
        }
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::export::Target;

    #[test]
    fn an_exported_policy_reports_only_the_settings_without_a_field() {
        let export = Export {
            target: Target::Account(api::AccountRef {
                name: "shop".to_owned(),
                namespace: None,
            }),
            namespace: None,
            domain: None,
        };
        let of_consumers = json!({"weir.dev/dead-letter-stream": "F", "weir.dev/dead-letter-expired": "true", "weir.dev/fair-by": "2", DENY_DELETE: "true"});
        let of_streams = json!({"weir.dev/max-bytes-per-second": "1024", ARCHIVE_AFTER: "1d", DENY_PURGE: "true", LEASES: "true", STALE_READS: "false"});
        for (consumers, mut settings) in [("*", of_consumers), ("", of_streams)] {
            settings["weir.dev/newer"] = json!("1");
            let policy =
                json!({"name": "P", "streams": "S*", "consumers": consumers, "settings": settings});
            let policy: Policy = serde_json::from_value(policy).expect("a policy");
            let exported = one(&export, &policy, &mut Names::default());
            assert_eq!(exported.lost, ["weir.dev/newer"], "{}", exported.document);
        }
    }
}
