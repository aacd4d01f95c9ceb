//! The tables of `docs/reference/benchmarks.md` that `e2e/tools/workloads` does not cover, ready to paste.

use crate::catalog::{self, Section};
use crate::figures::{CPU, FLOOR, IDLE, LONGEST, MEMORY, Metric, P50, P99, RATE, SECONDS, Sample};
use crate::options::Options;
use crate::row::{Results, Row};
use crate::table::number;
use crate::workloads::applications::SINGLE;
use crate::{Outcome, ensure};

/// A row as `SECTION/ROW`, and the figures to show.
type Entry = (&'static str, &'static [Metric]);

const TABLES: [(&str, &[Entry]); 3] = [
    (
        "500 requests a second",
        &[
            ("paced/request and reply", &[P50, CPU]),
            ("paced/KV put", &[P50, CPU]),
            ("paced/R3 publish, no fsync", &[P50, CPU]),
            ("paced/R3 publish, fsync", &[P50, CPU]),
            ("paced/R3 fetch and ack", &[P50, CPU]),
        ],
    ),
    (
        "Latency and scale",
        &[
            ("replication/R3 publish, fsync, fixed load", &[P99]),
            ("restart/restart, 1,000,000 messages", &[SECONDS]),
            ("core/1,000,000 subscriptions", &[MEMORY]),
            ("idle/8,000 idle clients (10x)", &[IDLE, MEMORY]),
            ("idle/200 idle R3 streams (1x)", &[IDLE, MEMORY]),
        ],
    ),
    (
        "Hard cases",
        &[
            ("scale/account JWT update, 500 clients (1x)", &[CPU]),
            ("app/R3 ingest, small", &[SINGLE]),
            ("scale/message through 500 sources (10x)", &[RATE]),
            ("flood/flood of publishes", &[P99]),
            ("stalls/PING beside cold reads of 60 MiB (1x)", &[LONGEST]),
            ("stalls/checkpoints, no fsync, 144 MiB (1x)", &[P50]),
        ],
    ),
];
const COLUMNS: [&str; 7] = [
    "Workload",
    "Measure",
    "Weir",
    "nats-server",
    "Ratio",
    "Range",
    "Floor",
];
const ALIGNMENTS: [&str; 7] = ["---", "---", "--:", "--:", "--:", "--:", "--:"];

/// Runs the published rows that the options select. A row that fails is left out, and fails the run at its end.
pub fn print(options: &Options) -> Outcome<()> {
    let sections = catalog::sections();
    let mut errors = Vec::new();
    for (title, entries) in TABLES {
        let mut lines = Vec::new();
        for &(name, metrics) in entries {
            let (section, row) = find(&sections, name).ok_or(name)?;
            if !options.selects(section, &row.name) {
                continue;
            }
            if options.only_lists {
                println!("{name}");
                continue;
            }
            let results = crate::run(section, row, options);
            if let Some(error) = results.iter().find_map(|it| it.error.as_ref()) {
                errors.push(format!("{name}: {error}"));
                continue;
            }
            let mut label = label(&row.name);
            for &metric in metrics {
                match cells(std::mem::take(&mut label), metric, &results) {
                    Some(cells) => lines.push(cells),
                    None => errors.push(format!("{name} lacks {}", metric.name())),
                }
            }
        }
        if !lines.is_empty() {
            println!("## {title}\n\n{}", table(&lines));
        }
    }
    ensure(errors.is_empty(), || errors.join("\n"))
}

fn find<'a>(sections: &'a [Section], name: &str) -> Option<(&'a str, &'a Row)> {
    let (section, row) = name.split_once('/')?;
    let section = sections.iter().find(|it| it.name == section)?;
    Some((section.name, section.rows.iter().find(|it| it.name == row)?))
}

/// The name with a capital, and without its size class.
fn label(name: &str) -> String {
    let name = name.split_once(" (").map_or(name, |(name, _)| name);
    name[..1].to_uppercase() + &name[1..]
}

fn cells(label: String, metric: Metric, results: &[Results; 2]) -> Option<[String; 7]> {
    let [reference, weir] = results.each_ref().map(|it| it.values(metric));
    let ratios = Sample::new(weir.iter().zip(&reference).map(|(a, b)| a / b).collect())?;
    let [low, high] = [0.0, 1.0].map(|end| number(ratios.quantile(end)));
    let (weir, reference) = (
        Sample::new(weir)?.median(),
        Sample::new(reference)?.median(),
    );
    let bold = if metric.is_loss(weir, reference) {
        "**"
    } else {
        ""
    };
    let floor = Sample::new(results[1].values(FLOOR)).filter(|_| metric == CPU);
    Some([
        label,
        metric.name().to_owned(),
        number(weir),
        number(reference),
        format!("{bold}{}{bold}", number(weir / reference)),
        format!("{low}–{high}"),
        floor.map(|it| number(it.median())).unwrap_or_default(),
    ])
}

fn table(lines: &[[String; 7]]) -> String {
    let has_floors = lines.iter().any(|[.., floor]| !floor.is_empty());
    let columns = COLUMNS.len() - usize::from(!has_floors);
    let mut text = format!(
        "| {} |\n|{}|\n",
        COLUMNS[..columns].join(" | "),
        ALIGNMENTS[..columns].join("|")
    );
    for cells in lines {
        text += &format!("| {} |\n", cells[..columns].join(" | ")).replace("  ", " ");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_published_rows_exist() {
        let sections = catalog::sections();
        for name in TABLES.iter().flat_map(|it| it.1).map(|it| it.0) {
            assert!(find(&sections, name).is_some(), "{name}");
        }
    }

    #[test]
    fn a_loss_is_bold_and_the_floor_stands_beside_the_cpu() {
        let results = [[4.0, 4.0], [1.0, 3.0]].map(|values| Results {
            rounds: values
                .map(|it| vec![(CPU, it), (RATE, it), (FLOOR, 0.5)])
                .into(),
            error: None,
        });
        let lines = [RATE, CPU].map(|metric| cells(label("put (1x)"), metric, &results).unwrap());
        assert!(table(&lines).ends_with(
            "| Put | Per second | 2.00 | 4.00 | **0.50** | 0.25–0.75 | |\n\
             | Put | CPU, µs | 2.00 | 4.00 | 0.50 | 0.25–0.75 | 0.50 |\n"
        ));
    }
}
