//! Scheduling, the Service, and the chart's other workloads.

use api::container::Resources;
use serde_json::{Value, json};

use super::{drop_default, is_enabled};
use crate::output::set;
use crate::source::{Field, Source, same};
use crate::{Conversion, Severity};

const FIELDS: &[Field] = &[
    ("global.image.pullSecretNames", "imagePullSecrets", same),
    ("global.image.pullPolicy", "imagePullPolicy", same),
    ("container.image.pullPolicy", "imagePullPolicy", same),
    (
        "container.resources.requests",
        "resources.requests",
        amounts,
    ),
    ("container.resources.limits", "resources.limits", amounts),
    (
        "container.merge.resources.requests",
        "resources.requests",
        amounts,
    ),
    (
        "container.merge.resources.limits",
        "resources.limits",
        amounts,
    ),
    (
        "podTemplate.merge.metadata.labels",
        "podTemplate.labels",
        same,
    ),
    (
        "podTemplate.merge.metadata.annotations",
        "podTemplate.annotations",
        same,
    ),
    ("podTemplate.merge.spec.nodeSelector", "nodeSelector", same),
    ("podTemplate.merge.spec.tolerations", "tolerations", same),
    (
        "podTemplate.merge.spec.priorityClassName",
        "podTemplate.priorityClassName",
        same,
    ),
    (
        "podTemplate.merge.spec.affinity.nodeAffinity",
        "podTemplate.nodeAffinity",
        same,
    ),
    (
        "podTemplate.merge.spec.terminationGracePeriodSeconds",
        "podTemplate.terminationGracePeriodSeconds",
        same,
    ),
];

const SERVICE: &[Field] = &[
    (
        "service.merge.spec.type",
        "listeners.client.expose.type",
        same,
    ),
    (
        "service.merge.spec.externalTrafficPolicy",
        "listeners.client.expose.externalTrafficPolicy",
        same,
    ),
    (
        "service.merge.spec.loadBalancerClass",
        "listeners.client.expose.loadBalancerClass",
        same,
    ),
    (
        "service.merge.spec.loadBalancerSourceRanges",
        "listeners.client.expose.loadBalancerSourceRanges",
        same,
    ),
    (
        "service.merge.metadata.annotations",
        "listeners.client.expose.annotations",
        same,
    ),
];

const HOST_LABEL: &str = "kubernetes.io/hostname";

pub fn convert(values: &mut Source, spec: &mut Value, out: &mut Conversion) {
    values.copy(FIELDS, spec);
    // The chart sets no limit, whereas a Cluster would take its request for one.
    if spec.pointer("/resources/limits/memory").is_none() {
        if spec.get("resources").is_none() {
            spec["resources"] = json!(Resources::least());
        }
        set(spec, "resources.limits.memory", 0);
    }
    values.copy(SERVICE, spec);
    let listeners = spec
        .get("listeners")
        .and_then(Value::as_object)
        .map_or(0, |listeners| listeners.len());
    if listeners > 1 && spec.pointer("/listeners/client/expose").is_some() {
        let message = "applies to the client port only; the other listeners have Services of their own, set by their expose";
        values.note(Severity::Note, "service.merge", message, out);
    }
    let mut keys = Vec::new();
    for (key, mut constraint) in values.entries("podTemplate.topologySpreadConstraints") {
        drop_default(&mut constraint, "maxSkew", 1);
        // Kubernetes' default is the strict one.
        let is_strict = constraint
            .text("whenUnsatisfiable")
            .is_none_or(|found| found == "DoNotSchedule");
        if is_strict && key == HOST_LABEL {
            set(spec, "podTemplate.onePerNode", true);
        } else {
            if is_strict {
                constraint.note(
                    Severity::Lost,
                    "whenUnsatisfiable",
                    "spreadOver is a preference",
                    out,
                );
            }
            keys.push(key);
        }
        constraint.report_rest(out);
    }
    set(spec, "podTemplate.spreadOver", same(keys.into()));
    if values.flag("podDisruptionBudget.enabled") == Some(false) {
        set(spec, "podDisruptionBudget.enabled", false);
    }
    for (block, by_default, reason) in [
        ("reloader", true, "the operator reloads the brokers"),
        ("promExporter", false, "brokers serve /metrics on port 8222"),
        (
            "natsBox",
            true,
            "use kubectl weir console, or port-forward for the nats CLI",
        ),
        (
            "serviceAccount",
            false,
            "the operator creates a ServiceAccount",
        ),
    ] {
        let is_set = !values.get(block).is_null();
        if is_enabled(values, block, by_default) && is_set {
            values.take(block);
            values.note(Severity::Lost, block, reason, out);
        }
    }
    values.lose("container.image", "brokers run Weir's image", out);
    values.lose("extraResources", "apply these yourself", out);
    drop_default(values, "podTemplate.configChecksumAnnotation", false);
    drop_default(values, "service.enabled", true);
    for (name, mut port) in values.entries("service.ports") {
        drop_default(
            &mut port,
            "enabled",
            ["nats", "leafnodes", "websocket", "mqtt"].contains(&name.as_str()),
        );
        port.report_rest(out);
    }
}

/// Kubernetes takes `cpu: 0.5` in a pod, but only as a string in a custom resource.
fn amounts(mut value: Value) -> Value {
    for amount in value
        .as_object_mut()
        .into_iter()
        .flat_map(|amounts| amounts.values_mut())
    {
        if amount.is_f64() {
            *amount = amount.to_string().into();
        }
    }
    same(value)
}
