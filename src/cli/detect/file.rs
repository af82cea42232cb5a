//! The alarms of a file, for people.

use std::{fmt::Write, path::Path};

use anyhow::Result;
use jiff::Timestamp;
use kailash_edge::anomaly::{ALARM, Judgement};
use serde_json::json;

use super::Args;
use crate::cli::{
    file,
    plot::{self, BLUE, Line, Panel, RED},
    series::{self, Point},
    term::Paint,
};

/// Judges the rows of a file, tells of the alarms, and writes what else was asked for.
pub(super) fn detect(args: &Args, path: &Path) -> Result<()> {
    let points = series::read(path, &args.columns)?;
    let mut detector = args.grade.detector();
    let judged: Vec<_> =
        points.into_iter().map(|point| (point, detector.observe(point.at, point.value))).collect();
    if let Some(out) = &args.out {
        file::write(Some(out), &scores(&judged)?)?;
    }
    if let Some(picture) = &args.plot {
        file::write(Some(picture), &drawn(path, &judged)?)?;
    }
    file::write(None, &if args.json { document(&judged) } else { table(&judged) })
}

type Judged = (Point, Judgement);

fn alarms(judged: &[Judged]) -> impl Iterator<Item = &Judged> {
    judged.iter().filter(|(_, judgement)| judgement.is_alarm())
}

fn reason(judgement: &Judgement) -> String {
    judgement.reason.as_ref().map(ToString::to_string).unwrap_or_default()
}

fn time(at: i64) -> String {
    Timestamp::from_microsecond(at).map(|time| time.to_string()).unwrap_or_default()
}

fn scores(judged: &[Judged]) -> Result<String> {
    let mut rows = csv::Writer::from_writer(Vec::new());
    rows.write_record(["timestamp", "value", "anomaly_score"])?;
    for (point, judgement) in judged {
        rows.write_record([time(point.at), point.value.to_string(), judgement.score.to_string()])?;
    }
    Ok(String::from_utf8(rows.into_inner()?)?)
}

fn document(judged: &[Judged]) -> String {
    let alarms = alarms(judged).map(|(point, judgement)| {
        json!({
            "time": time(point.at), "value": point.value, "score": judgement.score, "reason": reason(judgement),
        })
    });
    let alarms: Vec<_> = alarms.collect();
    format!("{}\n", json!({ "values": judged.len(), "alarms": alarms }))
}

fn table(judged: &[Judged]) -> String {
    let (paint, mut text, mut count) = (Paint::stdout(), String::new(), 0);
    for (point, judgement) in alarms(judged) {
        count += 1;
        let (time, score) = (time(point.at), format!("{:.3}", judgement.score));
        // Into a string, which has room.
        let _written = writeln!(text, "{}  {}  {}", time, paint.red(score), reason(judgement));
    }
    let _written = writeln!(text, "{count} alarms in {} values", judged.len());
    text
}

fn drawn(path: &Path, judged: &[Judged]) -> Result<String> {
    let line = |name, colour, value: fn(&Judged) -> f64| Line {
        name,
        colour,
        points: judged.iter().map(|row| (row.0.at, value(row))).collect(),
    };
    let values = Panel {
        lines: vec![line("value", BLUE, |(point, _)| point.value)],
        marks: alarms(judged).map(|(point, _)| (point.at, point.value)).collect(),
        weight: 3,
        ..Panel::default()
    };
    let scores = Panel {
        title: "score",
        lines: vec![line("score", RED, |(_, judgement)| judgement.score)],
        limit: Some(ALARM),
        weight: 1,
        ..Panel::default()
    };
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    plot::svg(
        &format!("{name}: {} alarms in {} values", alarms(judged).count(), judged.len()),
        &[values, scores],
    )
}
