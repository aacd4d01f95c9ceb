//! What the chart leaves open and a Cluster protects by default: listeners without TLS, and the monitoring port.

use serde_json::Value;

use crate::output::set;
use crate::source::{Source, is_blank};
use crate::{Conversion, Severity};

/// Values that can change any part of the configuration.
const OVERRIDES: [&str; 6] = [
    "config.patch",
    "configMap.merge",
    "configMap.patch",
    "container.patch",
    "container.merge.args",
    "container.merge.command",
];

/// Writes `plaintext` for a listener whose `tls` block is not enabled, unless it may get TLS in another way.
pub fn plaintext(
    values: &Source,
    block: &str,
    listener: &str,
    is_complete: bool,
    spec: &mut Value,
    out: &mut Conversion,
) {
    let message = if is_complete && !may_have_tls(values, block) {
        set(spec, &format!("{listener}.plaintext"), true);
        format!("has no TLS, so the Cluster has {listener}.plaintext; remove that to get TLS")
    } else {
        format!(
            "may have TLS from settings that cannot be read, so it gets managed TLS; otherwise set {listener}.plaintext"
        )
    };
    values.note(Severity::Note, &format!("config.{block}"), &message, out);
}

fn may_have_tls(values: &Source, block: &str) -> bool {
    let own = ["tls.enabled", "merge.tls", "patch"].map(|field| format!("config.{block}.{field}"));
    // The client listener's options are at the top level of the configuration.
    let merged = match block {
        "nats" => "config.merge.tls".to_owned(),
        _ => format!("config.merge.{block}"),
    };
    let has_include = |path: &str| {
        let options = values.get(path).as_object();
        options.is_some_and(|options| options.keys().any(|key| key.ends_with("$include")))
    };
    let is_set = |path: &str| !is_blank(values.get(path));
    OVERRIDES.into_iter().any(is_set)
        || own.iter().map(String::as_str).any(is_set)
        || is_set(&merged)
        || has_include("config.merge")
        || has_include(&format!("config.{block}.merge"))
}

/// Keeps the monitoring pages open if the Service publishes them. The chart's probes and exporter do not count as
/// readers, because the Cluster replaces both.
pub fn monitoring(values: &mut Source, spec: &mut Value, out: &mut Conversion) {
    let port = "service.ports.monitor";
    let is_open = values.get("config.monitor.enabled") != false
        && values.get("config.monitor.tls.enabled") != true;
    if is_open && values.get(&format!("{port}.enabled")) == true {
        values.take(&format!("{port}.enabled"));
        set(spec, "networkPolicy.monitorLogin", false);
        let message = "is served by the Service NAME-servers, without a login; restrict it with networkPolicy.monitorFrom";
        values.note(Severity::Note, port, message, out);
    } else if is_open {
        let message = "now needs a login for all but health checks and metrics; name tools such as KEDA in networkPolicy.monitorFrom";
        values.note(Severity::Note, "config.monitor", message, out);
    }
}
