//! `metrics.md`. It is generated from the definitions, because a scrape lacks the metrics that have no sample yet.

use std::collections::BTreeSet;

use super::markdown::{code, code_list, prose, table};
use super::{publish, text};

const BROKER: &str = "broker/services/monitor/src/metrics/definitions.rs";
const OPERATOR: &str = "operator/controller/src/metrics.rs";
const TYPES: [&str; 3] = ["counter", "gauge", "histogram"];

struct Metric {
    name: String,
    kind: &'static str,
    labels: Vec<String>,
    help: String,
}

#[test]
fn page_is_current() {
    let (broker, operator) = (broker(), operator());
    let documented = broker.iter().chain(&operator);
    let documented: BTreeSet<_> = documented.map(|metric| metric.name.as_str()).collect();
    let exported = e2e::upgrade::surface::metrics(super::repository());
    let exported = exported
        .iter()
        .filter_map(|line| line.split([':', ' ']).nth(1));
    assert_eq!(documented, exported.collect());

    let page = format!(
        "# Metrics

Both programs serve Prometheus metrics at `/metrics`. A metric appears once it has a sample: for example, route metrics need a
cluster and stream metrics a stream. Each histogram has the series `_bucket`, `_sum` and `_count`.

## Broker

Served on the monitoring port (`http_port`). The number of accounts, streams, consumers, leafnode remotes and gateways with series of
their own is limited; the rest are summed under the label value `other`, which is up only if all of them are. Accepted leafnodes have no
series of their own; `/leafz` lists them.

{}
## Operator

Served on `--metrics-address`.

{}",
        metric_table(&broker),
        metric_table(&operator)
    );
    publish("metrics", &format!("{BROKER} and {OPERATOR}"), &page);
}

fn metric_table(metrics: &[Metric]) -> String {
    let rows = metrics.iter().map(|metric| {
        [
            code(&metric.name),
            metric.kind.to_owned(),
            code_list(metric.labels.iter().map(String::as_str)),
            prose(&metric.help),
        ]
    });
    table(["Metric", "Type", "Labels", "Description"], rows)
}

/// Each is defined as `TYPE "name" ["label", ...] "help";`.
fn broker() -> Vec<Metric> {
    let mut metrics = definitions(BROKER);
    for metric in &mut metrics {
        metric.help = metric.labels.pop().expect("a help text");
    }
    metrics
}

/// Each is defined as `Type::new("name", "help", &["label", ...])?;`.
fn operator() -> Vec<Metric> {
    let mut metrics = definitions(OPERATOR);
    for metric in &mut metrics {
        metric.help = metric.labels.remove(0);
    }
    metrics
}

/// The statements of a source file that name a metric, with all strings after the name as `labels`.
fn definitions(file: &str) -> Vec<Metric> {
    let source = text(file);
    let source = source.split("#[cfg(test)]").next().unwrap_or_default();
    let lines = source.lines().map(str::trim);
    let code: Vec<_> = lines.filter(|line| !line.starts_with("//")).collect();
    let code = code.join("\n").replace("\\\n", "");
    let mut metrics = Vec::new();
    for statement in code.split(";\n") {
        let Some(start) = statement.find("\"weir_") else {
            continue;
        };
        let mut strings = strings(&statement[start..]);
        let name = strings.remove(0);
        let before = statement[..start].to_lowercase();
        let kind = TYPES.into_iter().max_by_key(|kind| before.rfind(kind));
        let kind = kind.filter(|kind| before.contains(kind));
        metrics.push(Metric {
            kind: kind.unwrap_or_else(|| panic!("{file}: found no type for {name}")),
            name,
            labels: strings,
            help: String::new(),
        });
    }
    metrics
}

/// The string literals of some Rust code, whose escapes must also be JSON's.
fn strings(mut code: &str) -> Vec<String> {
    let mut strings = Vec::new();
    while let Some(start) = code.find('"') {
        let mut stream = serde_json::Deserializer::from_str(&code[start..]).into_iter();
        let string = stream.next().and_then(Result::ok);
        strings.push(string.unwrap_or_else(|| panic!("cannot read the string in: {code}")));
        code = &code[start + stream.byte_offset()..];
    }
    strings
}
