//! `kailash forecast`: where a time series goes.

use std::{fmt::Write as _, io::Write as _, path::PathBuf, process::ExitCode};

use anyhow::{Result, bail};
use jiff::Timestamp;
use kailash_edge::{
    monitor::{
        analytics::{Forecast as Exhaustion, Point, exhaustion, points},
        series::Aggregate,
    },
    resources::{
        ResourceKey,
        scaling::{Forecast, MAX_INTERPOLATION_SECONDS, Scaler, ScalerSettings},
    },
};
use serde_json::json;

use super::{
    file,
    plot::{self, BLUE, Line, Panel, RED},
    series::{self, Columns},
    term::{Paint, err},
};

const EXAMPLES: &str = "\
Examples:
  kailash forecast requests.csv
  kailash forecast requests.csv --minutes 60 --plot requests.svg
  kailash forecast disk.csv --limit 1                  when it is full

It learns from the last four weeks, in steps of five minutes: the course of a day, but not that of a week. Values up to
three hours apart are joined by straight lines; fewer tell at most when a limit is reached.
Of ten values that come, eight should lie between `low` and `high`.
Exit status: 0 done; 1 a file that cannot be read, or that is too short.";

/// The quantiles between which eight of ten values lie.
const BETWEEN: [f64; 2] = [0.1, 0.9];

/// How much of the past is learnt, in microseconds: of what is older, nothing would be left.
const LEARNT: i64 = 28 * 86_400 * 1_000_000;

/// How much of the past a picture shows, beside how far it looks ahead.
const PAST: i64 = 3;

/// Tell where a time series goes, and when it reaches a limit
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// A CSV file with a header; `-` reads stdin
    file: PathBuf,
    #[command(flatten)]
    columns: Columns,
    /// How far to look ahead, in minutes, a day at most
    #[arg(long, default_value_t = 1440, value_parser = clap::value_parser!(u32).range(5..=1440))]
    minutes: u32,
    /// Tell when this value is reached, if it goes on as it did
    #[arg(long, value_name = "VALUE", value_parser = finite)]
    limit: Option<f64>,
    /// Draw the last of the series and what is expected
    #[arg(long, value_name = "SVG")]
    plot: Option<PathBuf>,
    /// Print one JSON object: `{"forecast": [{"time", "low", "expected", "high"}], "limit"}`
    #[arg(long)]
    json: bool,
}

/// What is expected at a time, in microseconds since 1970.
struct Expected {
    at: i64,
    middle: f64,
    low: f64,
    high: f64,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let past = series::read(&args.file, &args.columns)?;
    let mut past: Vec<Point> = past
        .into_iter()
        .filter(|point| point.value.is_finite())
        .map(|point| Point { at: point.at, value: point.value })
        .collect();
    // Many programs write the newest first.
    past.sort_by_key(|point| point.at);
    let recent = recent(&past);
    if are_few(recent) {
        let head = Paint::stderr().yellow("warning");
        writeln!(err(), "{head}: the values are more than three hours apart: too few for a forecast")?;
    }
    let ahead = ahead(recent, args.minutes)?;
    let limit = args.limit.map(|limit| {
        let rows: Vec<_> = past.iter().map(|point| Aggregate::sample(point.at, point.value)).collect();
        exhaustion(&points(&rows), limit)
    });
    if let Some(picture) = &args.plot {
        file::write(Some(picture), &drawn(args, &past, &ahead)?)?;
    }
    file::write(None, &if args.json { document(&ahead, limit)? } else { table(&ahead, limit) })?;
    Ok(ExitCode::SUCCESS)
}

fn finite(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|value: &f64| value.is_finite()).ok_or("it is no finite number")
}

/// The part of the past that is learnt.
fn recent(past: &[Point]) -> &[Point] {
    let since = past.last().map_or(0, |last| last.at.saturating_sub(LEARNT));
    &past[past.partition_point(|point| point.at < since)..]
}

/// Whether `past` has too few values for the time that it covers.
fn are_few(past: &[Point]) -> bool {
    let [first, .., last] = past else { return false };
    (last.at - first.at) / (past.len() as i64 - 1) > i64::from(MAX_INTERPOLATION_SECONDS) * 1_000_000
}

fn ahead(past: &[Point], minutes: u32) -> Result<Vec<Expected>> {
    let (mut scaler, key) = (Scaler::new(ScalerSettings::default())?, ResourceKey::new("local", "series")?);
    // Demand is never below nothing; other series are moved up for as long as they are looked at.
    let least = past.iter().map(|point| point.value).fold(0.0, f64::min);
    for point in past {
        // What is beyond all amounts says nothing about the future.
        let _utilisation = scaler.record_usage(&key, point.at, point.value - least, 0.0);
    }
    let Some(last) = past.last() else { bail!("there is no value in it") };
    let expected = |forecast: Forecast| {
        let [low, high] = BETWEEN.map(|level| forecast.quantile(level) + least);
        let at = last.at.saturating_add(i64::from(forecast.ahead_seconds) * 1_000_000);
        Expected { at, middle: forecast.median() + least, low, high }
    };
    Ok(scaler.forecast(&key, minutes)?.into_iter().map(expected).collect())
}

fn time(at: i64) -> String {
    Timestamp::from_microsecond(at).map(|time| time.to_string()).unwrap_or_default()
}

fn document(ahead: &[Expected], limit: Option<Exhaustion>) -> Result<String> {
    let forecast = ahead.iter().map(|expected| {
        json!({"time": time(expected.at), "low": expected.low, "expected": expected.middle, "high": expected.high})
    });
    let forecast: Vec<_> = forecast.collect();
    Ok(serde_json::to_string(&json!({ "forecast": forecast, "limit": limit }))? + "\n")
}

/// One row for each hour, or each five minutes of a short forecast.
fn table(ahead: &[Expected], limit: Option<Exhaustion>) -> String {
    let mut text = format!("{:<22}{:>12}{:>12}{:>12}\n", "time", "low", "expected", "high");
    let every = if ahead.len() > 24 { 12 } else { 1 };
    for expected in ahead.iter().skip(every - 1).step_by(every) {
        let Expected { at, middle, low, high } = expected;
        // Into a string, which has room.
        let _written = writeln!(text, "{:<22}{low:>12.3}{middle:>12.3}{high:>12.3}", time(*at));
    }
    if let Some(limit) = limit {
        let _written = writeln!(text, "the limit: {limit}");
    }
    text
}

fn drawn(args: &Args, past: &[Point], ahead: &[Expected]) -> Result<String> {
    let end = past.last().map_or(0, |point| point.at);
    let shown = end.saturating_sub(i64::from(args.minutes) * 60_000_000 * PAST);
    let recent = past.iter().filter(|point| point.at >= shown).map(|point| (point.at, point.value));
    let lines = vec![
        Line { name: "was", points: recent.collect(), colour: BLUE },
        Line {
            name: "expected",
            points: ahead.iter().map(|expected| (expected.at, expected.middle)).collect(),
            colour: RED,
        },
    ];
    let band = ahead.iter().map(|expected| (expected.at, expected.low, expected.high)).collect();
    let panel = Panel { lines, band, limit: args.limit, weight: 4, ..Panel::default() };
    plot::svg(&args.file.file_name().unwrap_or_default().to_string_lossy(), &[panel])
}

#[cfg(test)]
mod tests {
    use std::f64::consts::TAU;

    use super::*;

    const MINUTE: i64 = 60_000_000;

    fn wave(at: i64) -> f64 {
        100.0 + 50.0 * (at as f64 / (1440 * MINUTE) as f64 * TAU).sin()
    }

    fn every(minutes: i64) -> Vec<Point> {
        let times = (0..6 * 1440 / minutes).map(|number| number * minutes * MINUTE);
        times.map(|at| Point { at, value: wave(at) }).collect()
    }

    #[test]
    fn a_value_every_half_hour_is_enough_to_foresee_a_day() {
        let past = every(30);
        assert!(!are_few(&past) && are_few(&every(240)));
        for expected in ahead(&past, 1440).unwrap() {
            assert!((expected.middle - wave(expected.at)).abs() < 5.0, "{}", expected.middle);
        }
    }
}
