//! Translates NACK resources and values of the NATS Helm chart into Weir resources: the work of `weir convert`. No I/O.
//!
//! A translation takes fields out of a `source::Source`, and whatever is left there is reported, so a field that this crate has
//! never heard of cannot get lost. Notes name fields and never quote their values, which may be passwords.

mod chart;
mod gitops;
mod nack;
mod output;
mod source;

use serde_json::Value;

pub use output::{Conversion, Note, Severity};
use source::Source;

#[derive(Clone, Debug)]
pub struct Options {
    /// Name of the Cluster that chart values become.
    pub cluster: String,
    /// Of the Cluster and the Accounts, and of resources that have none.
    pub namespace: Option<String>,
    pub target: Target,
}

/// Where the converted streams, consumers and buckets live.
#[derive(Clone, Debug)]
pub enum Target {
    /// In an Account for each NACK Account.
    Accounts,
    /// All in this Account, which exists or comes from the chart values.
    Account(String),
    /// Where they are. The URLs are for resources that name no servers.
    Servers(Vec<String>),
}

/// Converts files, given by name and content. Several files of chart values are merged in order, as Helm does.
pub fn convert<'a>(
    files: impl IntoIterator<Item = (&'a str, &'a [u8])>,
    options: &Options,
) -> Conversion {
    let mut out = Conversion::new(options.namespace.clone());
    let (mut resources, mut values, mut value_files) = (Vec::new(), Value::Null, Vec::new());
    let mut releases = Vec::new();
    for (file, bytes) in files {
        let objects = match api::parse_objects(bytes) {
            Ok((objects, notes)) => {
                for note in notes {
                    out.note(
                        Severity::Note,
                        &format!("{file}:{}", note.position.line),
                        &note.message,
                    );
                }
                objects
            }
            Err(problem) => {
                out.note(
                    Severity::Error,
                    &format!("{file}:{}", problem.position.line),
                    &problem.message,
                );
                continue;
            }
        };
        if objects.is_empty() {
            out.note(Severity::Note, file, "is empty");
        }
        for api::Located { value, position } in objects {
            let place = format!("{file}:{}", position.line);
            if let Some(kind) = value["kind"].as_str() {
                let name = value["metadata"]["name"].as_str().unwrap_or_default();
                let place = format!("{place}: {kind} {name}");
                match value["apiVersion"]
                    .as_str()
                    .is_some_and(|version| version.starts_with(nack::GROUP))
                {
                    true => resources.push(Source::new(place, value)),
                    false => {
                        let release = gitops::release(Source::new(place.clone(), value), &mut out);
                        releases.extend(release.map(|release| (file, place, release)));
                    }
                }
                continue;
            }
            match chart::values_in(value, &place, &mut out) {
                Ok(found) => {
                    chart::merge(&mut values, found);
                    value_files.push(file);
                }
                Err(reason) => out.note(Severity::Error, &place, reason),
            }
        }
    }
    // Inline values override those of files. A later resource of the same name is an overlay.
    let (mut name, mut namespace, mut is_complete) = (Value::Null, Value::Null, true);
    for (file, place, release) in releases {
        let differs =
            |one: &Value, other: &Value| !one.is_null() && !other.is_null() && one != other;
        if differs(&name, &release.name) || differs(&namespace, &release.namespace) {
            out.note(
                Severity::Lost,
                &place,
                "another release of the NATS chart; convert it separately",
            );
            continue;
        }
        let found = match source::is_blank(&release.values) {
            true => Ok(source::object()),
            false => chart::values_in(release.values, &place, &mut out),
        };
        is_complete &= release.is_complete && found.is_ok();
        let Ok(found) = found.inspect_err(|reason| out.note(Severity::Lost, &place, reason)) else {
            continue;
        };
        name = release.name;
        if namespace.is_null() {
            namespace = release.namespace;
        }
        chart::merge(&mut values, found);
        value_files.push(file);
    }
    if out.namespace.is_none() {
        let of_resources = resources
            .iter()
            .map(|found| found.get("metadata.namespace"));
        let mut named = [&values["namespaceOverride"], &namespace]
            .into_iter()
            .chain(of_resources);
        out.namespace = named.find_map(|name| Some(name.as_str()?.to_owned()));
    }
    let mut capacity = chart::Capacity::default();
    if !value_files.is_empty() {
        value_files.dedup();
        capacity = chart::convert(
            Source::new(value_files.join(", "), values),
            &options.cluster,
            is_complete,
            &mut out,
        );
    }
    nack::convert(resources, &options.target, capacity, &mut out);
    out
}
