//! Formats results as Markdown.

use crate::figures::{Metric, Sample};
use crate::row::Results;

const ERROR_CHARS_MAX: usize = 200;

pub fn header(title: &str, columns: &[Metric]) -> String {
    let names: String = columns
        .iter()
        .map(|it| format!(" {} |", it.name()))
        .collect();
    let last = if columns.is_empty() {
        "Figures"
    } else {
        "Other"
    };
    let rule = "---|".repeat(columns.len() + 2);
    format!("\n## {title}\n\n| Workload |{names} {last} |\n|{rule}")
}

/// Failures, and figures without a column of their own, go into the last column.
pub fn line(name: &str, columns: &[Metric], results: &[Results; 2]) -> String {
    let cells: String = columns
        .iter()
        .map(|it| format!(" {} |", cell(*it, results)))
        .collect();
    // One server may have figures that the other lacks.
    let rounds = results.iter().filter_map(|it| it.rounds.first());
    let round = rounds.max_by_key(|round| round.len());
    let figures = (round.into_iter().flatten())
        .filter(|(metric, _)| !columns.contains(metric))
        .map(|(metric, _)| format!("{}: {}", metric.name(), cell(*metric, results)));
    let failures = ["The reference", "Weir"]
        .iter()
        .zip(results)
        .filter_map(|(server, it)| {
            let error = it.error.as_ref()?.replace(['\r', '\n', '|'], " ");
            let round = it.rounds.len() + 1;
            Some(format!(
                "**{server} failed in round {round}:** {error:.ERROR_CHARS_MAX$}"
            ))
        });
    let other = figures.chain(failures).collect::<Vec<_>>().join("<br>");
    format!("| {name} |{cells} {other} |")
}

/// Both medians, their ratio and the range of the rounds' own ratios; or one server's median and range.
fn cell(metric: Metric, results: &[Results; 2]) -> String {
    let [reference, weir] = results.each_ref().map(|it| it.values(metric));
    let ratios = weir.iter().zip(&reference).map(|(a, b)| a / b);
    let ratios = Sample::new(ratios.filter(|it| it.is_finite()).collect());
    match (Sample::new(weir), Sample::new(reference)) {
        (Some(weir), Some(reference)) => {
            let (weir, reference) = (weir.median(), reference.median());
            let bold = if metric.is_loss(weir, reference) {
                "**"
            } else {
                ""
            };
            let both = format!("{} / {}", number(weir), number(reference));
            match ratios.filter(|_| reference > 0.0) {
                Some(ratios) => format!(
                    "{both} = {bold}{}{bold}{}",
                    number(weir / reference),
                    range(&ratios)
                ),
                None => format!("{bold}{both}{bold}"),
            }
        }
        (Some(weir), None) => number(weir.median()) + &range(&weir),
        (None, Some(reference)) => {
            format!("none / {}{}", number(reference.median()), range(&reference))
        }
        (None, None) => String::new(),
    }
}

fn range(sample: &Sample) -> String {
    match [0.0, 1.0].map(|end| number(sample.quantile(end))) {
        [low, high] if low == high => String::new(),
        [low, high] => format!(" ({low} to {high})"),
    }
}

/// Three significant digits, or two below 1.
pub fn number(value: f64) -> String {
    if !value.is_normal() {
        return value.to_string();
    }
    match value.abs().log10().floor() as i32 {
        exponent @ ..0 => format!("{value:.*}", (1 - exponent) as usize),
        exponent @ 0..3 => format!("{value:.*}", (2 - exponent) as usize),
        exponent => {
            let unit = 10f64.powi(exponent - 2);
            grouped(((value / unit).round() * unit) as i64)
        }
    }
}

/// With thousands separators.
pub fn grouped(value: i64) -> String {
    match value / 1000 {
        0 => value.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), value.abs() % 1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::{CPU, RATE};

    fn results(values: &[f64], error: Option<&str>) -> Results {
        Results {
            rounds: values
                .iter()
                .map(|it| vec![(CPU, *it), (RATE, *it)])
                .collect(),
            error: error.map(String::from),
        }
    }

    #[test]
    fn only_losses_are_bold() {
        let both = [results(&[4.0, 4.0], None), results(&[1.0, 3.0], None)];
        assert_eq!(cell(CPU, &both), "2.00 / 4.00 = 0.50 (0.25 to 0.75)");
        assert_eq!(cell(RATE, &both), "2.00 / 4.00 = **0.50** (0.25 to 0.75)");
        let zero = [results(&[0.0], None), results(&[1.0], None)];
        assert_eq!(cell(CPU, &zero), "**1.00 / 0**");
    }

    #[test]
    fn a_figure_of_weir_alone_is_shown() {
        let mut both = [results(&[4.0], None), results(&[2.0], None)];
        both[0].rounds[0].truncate(1);
        assert!(line("row", &[CPU], &both).ends_with("| Per second: 2.00 |"));
    }

    #[test]
    fn a_failure_keeps_the_figures_of_the_other_server() {
        let both = [results(&[], Some("a|b")), results(&[1_234_567.0], None)];
        assert_eq!(
            line("row", &[CPU], &both),
            "| row | 1,230,000 | Per second: 1,230,000<br>**The reference failed in round 1:** a b |"
        );
    }
}
