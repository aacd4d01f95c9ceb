//! How fast a stream takes messages, and what memory its server needs, while it grows. Shown as plots.

use std::path::Path;
use std::time::Instant;

use plotters::prelude::*;
use serde_json::json;

use crate::Outcome;
use crate::deployment::{deploy, fill};
use crate::options::Conditions;
use crate::server::{DEFAULTS, Setup};
use crate::target::Target;

/// Between two points there are this many steps of publishing.
const POINTS: usize = 10;
const MESSAGES: usize = 10_000_000;
const SUBJECTS: usize = 1_000_000;
const SIZE: (u32, u32) = (960, 340);
const COLORS: [RGBColor; 2] = [RGBColor(120, 120, 120), RGBColor(0, 110, 200)];

/// What was measured when a stream had reached a size.
struct Point {
    /// In millions.
    size: f64,
    /// Acknowledged messages a second since the point before.
    per_s: f64,
    mib: f64,
}

/// Lets a stream grow on each server, in messages and then in subjects, and writes a plot of each to
/// `directory`.
pub fn grow(directory: &Path, programs: &[String]) -> Outcome<()> {
    plot(
        &directory.join("messages.svg"),
        "million messages of one subject",
        programs,
        1,
        MESSAGES,
    )?;
    plot(
        &directory.join("subjects.svg"),
        "million subjects with one message each",
        programs,
        SUBJECTS,
        SUBJECTS,
    )
}

fn plot(path: &Path, what: &str, programs: &[String], subjects: usize, end: usize) -> Outcome<()> {
    let mut curves = Vec::new();
    for program in programs {
        println!("{program}, {what}:");
        let target = Target::new(program, Conditions::default());
        let points = target.with_timeout(|| measure(&target, subjects, end))?;
        let name = Path::new(program).file_name().unwrap_or_default();
        curves.push((name.to_string_lossy().into_owned(), points));
    }
    draw(path, what, &curves)
}

fn measure(target: &Target, subjects: usize, end: usize) -> Outcome<Vec<Point>> {
    let (servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), 1, json!({}))?;
    let count = end / POINTS;
    (0..POINTS)
        .map(|point| {
            let started = Instant::now();
            fill(&mut client, point * count..(point + 1) * count, subjects)?;
            let per_s = count as f64 / started.elapsed().as_secs_f64();
            let size = ((point + 1) * count) as f64 / 1e6;
            let mib = servers[0].process.memory_mib()?;
            println!("{size:6.1}  {per_s:8.0} messages/s  {mib:6.1} MiB");
            Ok(Point { size, per_s, mib })
        })
        .collect()
}

fn draw(path: &Path, what: &str, curves: &[(String, Vec<Point>)]) -> Outcome<()> {
    let area = SVGBackend::new(path, SIZE).into_drawing_area();
    area.fill(&WHITE)?;
    let panes = area.split_evenly((1, 2));
    draw_pane(&panes[0], what, "thousand messages/s", curves, |point| {
        point.per_s / 1e3
    })?;
    draw_pane(&panes[1], what, "MiB of memory", curves, |point| point.mib)?;
    Ok(area.present()?)
}

fn draw_pane<B: DrawingBackend>(
    pane: &DrawingArea<B, plotters::coord::Shift>,
    what: &str,
    unit: &str,
    curves: &[(String, Vec<Point>)],
    value: impl Fn(&Point) -> f64,
) -> Outcome<()>
where
    B::ErrorType: 'static,
{
    let points = || curves.iter().flat_map(|(_, points)| points);
    let right = points().map(|point| point.size).fold(0.0, f64::max);
    let top = points().map(&value).fold(0.0, f64::max) * 1.1;
    let mut chart = ChartBuilder::on(pane)
        .margin(12)
        .x_label_area_size(40)
        .y_label_area_size(56)
        .build_cartesian_2d(0.0..right, 0.0..top)?;
    chart
        .configure_mesh()
        .x_desc(what)
        .y_desc(unit)
        .light_line_style(WHITE)
        .draw()?;
    for ((name, points), color) in curves.iter().zip(COLORS) {
        let line = points.iter().map(|point| (point.size, value(point)));
        chart
            .draw_series(LineSeries::new(line, color.stroke_width(2)))?
            .label(name)
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 16, y)], color.stroke_width(2)));
    }
    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::LowerRight)
        .background_style(WHITE)
        .draw()?;
    Ok(())
}
