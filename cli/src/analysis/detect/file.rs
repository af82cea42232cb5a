//! Batch mode of `kailash detect`: scores a file and reports its alarms.

use std::{fmt::Write, path::Path};

use anyhow::Result;
use jiff::Timestamp;
use kailash_edge::anomaly::{ALARM, Alarm, Assessment, DetectorSettings};
use serde_json::json;

use super::Args;
use crate::{
    analysis::{
        plot::{self, BLUE, PlotLine, PlotPanel, RED},
        series::{self, SeriesPoint},
    },
    terminal::{file, term::TermPainter, warning::warn},
};

/// Scores the rows of a file, prints the alarms, and writes the CSV and the plot if requested.
pub(super) fn detect(args: &Args, path: &Path, settings: &DetectorSettings) -> Result<()> {
    let points = series::read(path, &args.columns)?;
    let mut detector = args.grade.detector();
    let scored: Vec<_> =
        points.into_iter().map(|point| (point, detector.assess(point.at, point.value, settings))).collect();
    if !scored.is_empty() && scored.iter().all(|(_, assessment)| assessment.expected.is_none()) {
        warn(
            "the series ends during the warm-up of about 100 values, or 300 if they are equal, so none was judged",
        )?;
    }
    if let Some(out) = &args.out {
        file::write(Some(out), &render_csv(&scored)?)?;
    }
    if let Some(plot_path) = &args.plot {
        file::write(Some(plot_path), &render_plot(path, &scored)?)?;
    }
    file::write(None, &if args.json { render_json(&scored) } else { render_table(&scored) })
}

type ScoredPoint = (SeriesPoint, Assessment);

fn alarms(scored: &[ScoredPoint]) -> impl Iterator<Item = (&SeriesPoint, &Assessment, &Alarm)> {
    scored.iter().filter_map(|(point, assessment)| Some((point, assessment, assessment.alarm.as_ref()?)))
}

fn format_time(at: i64) -> String {
    Timestamp::from_microsecond(at).map(|time| time.to_string()).unwrap_or_default()
}

fn render_csv(scored: &[ScoredPoint]) -> Result<String> {
    let mut rows = csv::Writer::from_writer(Vec::new());
    rows.write_record(["timestamp", "value", "anomaly_score", "rarity", "low", "high"])?;
    for (point, assessment) in scored {
        let [low, high] = assessment
            .expected
            .map(|range| [range.low.to_string(), range.high.to_string()])
            .unwrap_or_default();
        let [value, score, rarity] =
            [point.value, assessment.score, assessment.rarity].map(|number| number.to_string());
        rows.write_record([format_time(point.at), value, score, rarity, low, high])?;
    }
    Ok(String::from_utf8(rows.into_inner()?)?)
}

fn render_json(scored: &[ScoredPoint]) -> String {
    let alarms = alarms(scored).map(|(point, assessment, alarm)| {
        json!({
            "time": format_time(point.at), "value": point.value, "score": assessment.score, "rarity": assessment.rarity as u64,
            "low": assessment.expected.map(|range| range.low), "high": assessment.expected.map(|range| range.high),
            "since": format_time(alarm.since_micros), "reason": alarm.reason.to_string(), "explanation": alarm.explanation,
        })
    });
    let alarms: Vec<_> = alarms.collect();
    format!("{}\n", json!({ "values": scored.len(), "alarms": alarms }))
}

fn render_table(scored: &[ScoredPoint]) -> String {
    let paint = TermPainter::stdout();
    let mut text = String::new();
    let mut count = 0;
    for (point, assessment, alarm) in alarms(scored) {
        count += 1;
        let time = format_time(point.at);
        let score = format!("{:.3}", assessment.score);
        // Writing to a `String` cannot fail.
        let _written = writeln!(text, "{}  {}  {}", time, paint.red(score), alarm.explanation);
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
    let band = scored
        .iter()
        .filter_map(|(point, assessment)| assessment.expected.map(|range| (point.at, range.low, range.high)));
    let values = PlotPanel {
        lines: vec![line("value", BLUE, |(point, _)| point.value)],
        band: band.collect(),
        marks: alarms(scored).map(|(point, ..)| (point.at, point.value)).collect(),
        weight: 3,
        ..PlotPanel::default()
    };
    let scores = PlotPanel {
        title: "score",
        lines: vec![line("score", RED, |(_, assessment)| assessment.score)],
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
