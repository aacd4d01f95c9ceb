//! NACK's resources. Its Account is a way to connect, not a tenant.

mod placement;
mod specs;

use serde_json::Value;

use crate::chart::Capacity;
use crate::output::set;
use crate::source::{Source, is_blank, same};
use crate::{Conversion, Severity, Target};
use placement::Placement;

pub const GROUP: &str = "jetstream.nats.io/";

/// What the API server and NACK add to a manifest.
const BOOKKEEPING: [&str; 11] = [
    "apiVersion",
    "status",
    "metadata.creationTimestamp",
    "metadata.deletionGracePeriodSeconds",
    "metadata.deletionTimestamp",
    "metadata.finalizers",
    "metadata.generation",
    "metadata.managedFields",
    "metadata.resourceVersion",
    "metadata.selfLink",
    "metadata.uid",
];

pub fn convert(resources: Vec<Source>, target: &Target, capacity: Capacity, out: &mut Conversion) {
    let (accounts, resources): (Vec<_>, Vec<_>) = resources
        .into_iter()
        .partition(|found| found.get("kind") == "Account");
    let mut placement = Placement::new(target, capacity);
    for mut account in accounts {
        let mut metadata = metadata(&mut account, out);
        account.take("kind");
        for field in ["labels", "annotations"] {
            if !metadata[field].take().is_null() {
                account.note(
                    Severity::Lost,
                    &format!("metadata.{field}"),
                    "a NACK Account has no counterpart to carry them",
                    out,
                );
            }
        }
        placement.add_account(&metadata, account.part("spec"), out);
        account.report_rest(out);
    }
    let mut would_delete = 0;
    for mut resource in resources {
        let (kind, translate): (_, fn(&mut Source, &mut Conversion) -> Value) =
            match resource.take("kind").as_str() {
                Some("Stream") => ("Stream", specs::stream),
                Some("Consumer") => ("Consumer", specs::consumer),
                Some("KeyValue") => ("KVBucket", specs::key_value),
                Some("ObjectStore") => ("ObjectStore", specs::object_store),
                _ => {
                    out.note(Severity::Error, &resource.place, "Weir has no such kind");
                    continue;
                }
            };
        if !resource.get("spec").is_object() {
            out.note(Severity::Error, &resource.place, "has no spec");
            continue;
        }
        let metadata = metadata(&mut resource, out);
        let mut source = resource.part("spec");
        let mut spec = translate(&mut source, out);
        set(&mut spec, "domain", source.text("jsDomain"));
        if source.flag("preventUpdate") == Some(true) {
            spec["managementPolicy"] = "CreateOnly".into();
        }
        would_delete += usize::from(source.flag("preventDelete") != Some(true));
        if let Some((field, value)) = placement.place(&metadata, &mut source, out) {
            spec[field] = value;
            out.add(&resource.place, kind, metadata, spec);
        }
        source.report_rest(out);
        resource.report_rest(out);
    }
    if would_delete > 0 {
        let message = format!(
            "unset on {would_delete} of the resources, so NACK deletes their data with them. Weir keeps it unless you set deletionPolicy: Delete"
        );
        out.note(Severity::Note, "preventDelete", &message);
    }
}

fn metadata(resource: &mut Source, out: &Conversion) -> Value {
    for path in BOOKKEEPING {
        resource.take(path);
    }
    let mut metadata = out.metadata(&resource.text("metadata.name").unwrap_or_default());
    set(
        &mut metadata,
        "namespace",
        resource.text("metadata.namespace"),
    );
    set(
        &mut metadata,
        "labels",
        same(resource.take("metadata.labels")),
    );
    let mut annotations = resource.take("metadata.annotations");
    if let Some(annotations) = annotations.as_object_mut() {
        // Copies of the old spec, with any password that it has.
        annotations.retain(|key, _| {
            !key.starts_with("kubectl.kubernetes.io/") && !key.contains("nats.io/")
        });
    }
    if !is_blank(&annotations) {
        metadata["annotations"] = annotations;
    }
    metadata
}
