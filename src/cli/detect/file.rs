//! Batch mode of `kailash detect`: scores a file and reports its alarms.

use std::{fmt::Write, path::Path};

use anyhow::Result;
use jiff::Timestamp;
use kailash_edge::anomaly::{ALARM, Judgement};
use serde_json::json;

use super::Args;
use crate::cli::{
    file,
    plot::{self, BLUE, PlotLine, PlotPanel, RED},
    series::{self, SeriesPoint},
    term::TermPainter,
};

/// Scores the rows of a file, prints the alarms, and writes the CSV and the plot if requested.
pub(super) fn detect(args: &Args, path: &Path) -> Result<()> {
    let points = series::read(path, &args.columns)?;
    let mut detector = args.grade.detector();
    let scored: Vec<_> =
        points.into_iter().map(|point| (point, detector.observe(point.at, point.value))).collect();
    if let Some(out) = &args.out {
        file::write(Some(out), &render_csv(&scored)?)?;
    }
    if let Some(plot_path) = &args.plot {
        file::write(Some(plot_path), &render_plot(path, &scored)?)?;
    }
    file::write(None, &if args.json { render_json(&scored) } else { render_table(&scored) })
}

type ScoredPoint = (SeriesPoint, Judgement);

fn alarms(scored: &[ScoredPoint]) -> impl Iterator<Item = &ScoredPoint> {
    scored.iter().filter(|(_, judgement)| judgement.is_alarm())
}

fn reason(judgement: &Judgement) -> String {
    judgement.reason.as_ref().map(ToString::to_string).unwrap_or_default()
}

fn format_time(at: i64) -> String {
    Timestamp::from_microsecond(at).map(|time| time.to_string()).unwrap_or_default()
}

fn render_csv(scored: &[ScoredPoint]) -> Result<String> {
    let mut rows = csv::Writer::from_writer(Vec::new());
    rows.write_record(["timestamp", "value", "anomaly_score"])?;
    for (point, judgement) in scored {
        rows.write_record([format_time(point.at), point.value.to_string(), judgement.score.to_string()])?;
    }
    Ok(String::from_utf8(rows.into_inner()?)?)
}

fn render_json(scored: &[ScoredPoint]) -> String {
    let alarms = alarms(scored).map(|(point, judgement)| {
        json!({
            "time": format_time(point.at), "value": point.value, "score": judgement.score, "reason": reason(judgement),
        })
    });
    let alarms: Vec<_> = alarms.collect();
    format!("{}\n", json!({ "values": scored.len(), "alarms": alarms }))
}

fn render_table(scored: &[ScoredPoint]) -> String {
    let paint = TermPainter::stdout();
    let mut text = String::new();
    let mut count = 0;
    for (point, judgement) in alarms(scored) {
        count += 1;
        let time = format_time(point.at);
        let score = format!("{:.3}", judgement.score);
        // Writing to a `String` cannot fail.
        let _written = writeln!(text, "{}  {}  {}", time, paint.red(score), reason(judgement));
    }
    let _written = writeln!(text, "{count} alarms in {} values", scored.len());
    text
}

fn render_plot(path: &Path, scored: &[ScoredPoint]) -> Result<String> {
    let line = |name, colour, value: fn(&ScoredPoint) -> f64| PlotLine {
        name,
        colour,
        points: scored.iter().map(|row| (row.0.at, value(row))).collect(),
    };
    let values = PlotPanel {
        lines: vec![line("value", BLUE, |(point, _)| point.value)],
        marks: alarms(scored).map(|(point, _)| (point.at, point.value)).collect(),
        weight: 3,
        ..PlotPanel::default()
    };
    let scores = PlotPanel {
        title: "score",
        lines: vec![line("score", RED, |(_, judgement)| judgement.score)],
        limit: Some(ALARM),
        weight: 1,
        ..PlotPanel::default()
    };
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    plot::svg(
        &format!("{name}: {} alarms in {} values", alarms(scored).count(), scored.len()),
        &[values, scores],
    )
}
