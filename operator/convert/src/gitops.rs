//! Finds the NATS chart's values in a Flux `HelmRelease` or an Argo CD `Application`.

use serde_json::{Value, json};

use crate::source::{Source, is_blank, object};
use crate::{Conversion, Severity, chart};

const OTHER_CHART: &str = "has no values of the NATS chart";
const EXTERNAL: &str = "not read; convert the output of helm get values instead";
/// The most names in the path of a parameter.
const PATH_DEPTH_MAX: usize = 32;

/// An installation of the NATS chart.
pub struct Release {
    pub name: Value,
    pub namespace: Value,
    pub values: Value,
    /// False if the resource may take further settings from elsewhere.
    pub is_complete: bool,
}

/// The release that a resource describes. Any other resource is reported as skipped.
pub fn release(mut resource: Source, out: &mut Conversion) -> Option<Release> {
    let version = resource.text("apiVersion").unwrap_or_default();
    let found = match (version.split('/').next(), resource.text("kind").as_deref()) {
        (Some("helm.toolkit.fluxcd.io"), Some("HelmRelease")) => flux(&mut resource, out),
        (Some("argoproj.io"), Some("Application")) => argo(&mut resource, out),
        (Some("argoproj.io"), Some("ApplicationSet")) => {
            Err("a template; convert one of its Applications instead")
        }
        _ => Err("not a NACK resource"),
    };
    found
        .inspect_err(|reason| {
            out.note(
                Severity::Lost,
                &resource.place,
                &format!("{reason}; skipped"),
            )
        })
        .ok()
}

fn flux(resource: &mut Source, out: &mut Conversion) -> Result<Release, &'static str> {
    let values = resource.take("spec.values");
    // A Kustomize patch names no chart.
    let names = [
        "spec.chart.spec.chart",
        "spec.chartRef.name",
        "metadata.name",
    ];
    if !is_nats(resource.get(resource.spelling(&names)), &values) {
        return Err(OTHER_CHART);
    }
    let external = [
        "spec.valuesFrom",
        "spec.chart.spec.valuesFile",
        "spec.chart.spec.valuesFiles",
    ];
    let repository = resource.get("spec.chart.spec.sourceRef.kind");
    let has_known_defaults = is_official(resource.get("spec.chart.spec.chart"), &values)
        && (repository.is_null() || repository == "HelmRepository");
    let is_patched = !is_blank(resource.get("spec.postRenderers"));
    resource.lose("spec.postRenderers", "patches are not applied", out);
    Ok(Release {
        name: resource.take("metadata.name"),
        namespace: resource
            .take(resource.spelling(&["spec.targetNamespace", "metadata.namespace"])),
        is_complete: !report_external(resource, &external, out)
            && !is_patched
            && has_known_defaults,
        values,
    })
}

fn argo(resource: &mut Source, out: &mut Conversion) -> Result<Release, &'static str> {
    let mut sources = resource.items("spec.sources");
    if sources.is_empty() {
        sources.push(resource.part("spec.source"));
    }
    let mut release = Err(OTHER_CHART);
    let mut skipped = Vec::new();
    for mut source in sources {
        let values = argo_values(&mut source);
        let name = source.get(source.spelling(&["chart", "path"]));
        let is_chart = !source.get("chart").is_null() || !source.get("helm").is_null();
        if release.is_ok() || !is_chart || !is_nats(name, &values) {
            skipped.push(source);
            continue;
        }
        let external = [
            "helm.values",
            "helm.valueFiles",
            "helm.parameters",
            "helm.fileParameters",
        ];
        // A chart in Git has a values file of its own.
        source.lose("path", EXTERNAL, out);
        let has_known_defaults = is_official(source.get("chart"), &values);
        release = Ok(Release {
            name: resource.take("metadata.name"),
            namespace: resource.take("spec.destination.namespace"),
            is_complete: !report_external(&mut source, &external, out) && has_known_defaults,
            values,
        });
    }
    for source in skipped.iter().filter(|_| release.is_ok()) {
        source.note(Severity::Lost, "", "another source; skipped", out);
    }
    release
}

/// Takes the inline values, in Argo CD's precedence. What cannot be read stays in `source`.
fn argo_values(source: &mut Source) -> Value {
    let parsed = source.take_as("helm.values", |text| {
        let (documents, _) = api::parse_objects(text.as_str()?.as_bytes()).ok()?;
        Some(
            documents
                .into_iter()
                .next()
                .map_or_else(object, |it| it.value),
        )
    });
    let mut values = match source.take("helm.valuesObject") {
        Value::Null => parsed.unwrap_or_default(),
        values => values,
    };
    let parameters = source.take_as("helm.parameters", |list| {
        list.as_array()?
            .iter()
            .map(parameter)
            .collect::<Option<Vec<_>>>()
    });
    for parameter in parameters.into_iter().flatten() {
        chart::merge(&mut values, parameter);
    }
    values
}

/// One `helm --set` as values. `None` if it has a list, an escape or a variable.
fn parameter(parameter: &Value) -> Option<Value> {
    let (path, text) = (parameter["name"].as_str()?, parameter["value"].as_str()?);
    if path.contains(['[', '\\'])
        || text.contains(['{', '\\', '$'])
        || path.split('.').count() > PATH_DEPTH_MAX
    {
        return None;
    }
    let typed = text.parse::<Value>().ok().filter(|value| {
        parameter["forceString"] != true
            && (value.is_boolean() || value.is_i64() || value.is_null())
    });
    let value = typed.unwrap_or_else(|| text.into());
    Some(
        path.rsplit('.')
            .fold(value, |value, name| json!({name: value})),
    )
}

/// Many charts have keys such as `config` and `service`, so under another name only specific ones count.
fn is_nats(chart_name: &Value, values: &Value) -> bool {
    let name = chart_name.as_str().and_then(|path| path.rsplit('/').next());
    name == Some("nats")
        || chart::is_umbrella(values)
        || ["/config/jetstream/enabled", "/natsBox"]
            .iter()
            .any(|path| values.pointer(path).is_some())
}

/// Whether no other chart's defaults, which may enable authentication, lie below these values. Other publishers have
/// charts of this name too.
fn is_official(chart_name: &Value, values: &Value) -> bool {
    chart_name == "nats" && values["config"].is_object()
}

/// Returns whether any of the fields is set.
fn report_external(source: &mut Source, paths: &[&str], out: &mut Conversion) -> bool {
    let has_any = paths.iter().any(|path| !is_blank(source.get(path)));
    for path in paths {
        source.lose(path, EXTERNAL, out);
    }
    has_any
}
