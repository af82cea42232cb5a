//! `kailash forecast`: forecasts a time series.

use std::{fmt::Write as _, path::PathBuf, process::ExitCode};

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
    plot::{self, BLUE, PlotLine, PlotPanel, RED},
    series::{self, SeriesColumns},
    warning::warn,
};

const EXAMPLES: &str = "\
Examples:
  kailash forecast requests.csv
  kailash forecast requests.csv --minutes 60 --plot requests.svg
  kailash forecast disk.csv --limit 1                  estimate when the disk is full

The model learns daily, but not weekly, patterns from the last four weeks, in steps of five minutes. Gaps of up
to three hours are interpolated linearly; sparser data can only estimate when a limit is reached.
`low` and `high` bound an 80 % prediction interval.
Exit status: 0 success, 1 the file cannot be read or is too short.";

/// The quantiles that bound the 80 % prediction interval.
const INTERVAL_QUANTILES: [f64; 2] = [0.1, 0.9];

/// The length of history that the model is trained on. Older values would have no effect.
const TRAINING_WINDOW_MICROS: i64 = 28 * 86_400 * 1_000_000;

/// The length of history in a plot, as a multiple of the forecast horizon.
const PLOT_HISTORY_FACTOR: i64 = 3;

/// Forecast a time series, and estimate when it reaches a limit
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// CSV file with a header; `-` reads stdin
    file: PathBuf,
    #[command(flatten)]
    columns: SeriesColumns,
    /// Forecast horizon in minutes, up to one day
    #[arg(long, default_value_t = 1440, value_parser = clap::value_parser!(u32).range(5..=1440))]
    minutes: u32,
    /// Estimate when the series rises to this value if the current trend continues
    #[arg(long, value_name = "VALUE", value_parser = parse_finite)]
    limit: Option<f64>,
    /// Plot the recent values and the forecast to this file
    #[arg(long, value_name = "SVG")]
    plot: Option<PathBuf>,
    /// Print one JSON object: `{"forecast": [{"time", "low", "expected", "high"}], "limit"}`
    #[arg(long)]
    json: bool,
}

/// The forecast for one time, in microseconds since 1970.
struct ForecastPoint {
    at: i64,
    median: f64,
    low: f64,
    high: f64,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let history = series::read(&args.file, &args.columns)?;
    let history: Vec<Point> = history
        .into_iter()
        .filter(|point| point.value.is_finite())
        .map(|point| Point { at: point.at, value: point.value })
        .collect();
    let recent = training_window(&history);
    if is_too_sparse(recent) {
        warn("the values are more than three hours apart, which is too sparse for a forecast")?;
    }
    let predicted = predict(recent, args.minutes)?;
    let limit = args.limit.map(|limit| {
        let rows: Vec<_> = history.iter().map(|point| Aggregate::sample(point.at, point.value)).collect();
        exhaustion(&points(&rows), limit)
    });
    if args.limit.is_some_and(|limit| history.iter().all(|point| point.value > limit)) {
        warn(
            "all values are above `--limit`, which is an upper limit; negate the values to estimate a lower one",
        )?;
    }
    if let Some(plot_path) = &args.plot {
        file::write(Some(plot_path), &render_plot(args, &history, &predicted)?)?;
    }
    file::write(
        None,
        &if args.json { render_json(&predicted, limit)? } else { render_table(&predicted, limit) },
    )?;
    Ok(ExitCode::SUCCESS)
}

fn parse_finite(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|value: &f64| value.is_finite()).ok_or("must be a finite number")
}

/// Returns the part of `history` that the model is trained on.
fn training_window(history: &[Point]) -> &[Point] {
    let since = history.last().map_or(0, |last| last.at.saturating_sub(TRAINING_WINDOW_MICROS));
    &history[history.partition_point(|point| point.at < since)..]
}

/// Returns whether `history` has too few values for the time that it covers.
fn is_too_sparse(history: &[Point]) -> bool {
    let [first, .., last] = history else { return false };
    (last.at - first.at) / (history.len() as i64 - 1) > i64::from(MAX_INTERPOLATION_SECONDS) * 1_000_000
}

fn predict(history: &[Point], minutes: u32) -> Result<Vec<ForecastPoint>> {
    let mut scaler = Scaler::new(ScalerSettings::default())?;
    let key = ResourceKey::new("local", "series")?;
    // The scaler models demand, which is never negative. Shift the series up for training, and shift the forecast back.
    let offset = history.iter().map(|point| point.value).fold(0.0, f64::min);
    for point in history {
        // An out-of-range value has no predictive use, so ignore the result.
        let _utilisation = scaler.record_usage(&key, point.at, point.value - offset, 0.0);
    }
    let Some(last) = history.last() else { bail!("the series has no values") };
    let to_point = |forecast: Forecast| {
        let [low, high] = INTERVAL_QUANTILES.map(|level| forecast.quantile(level) + offset);
        let at = last.at.saturating_add(i64::from(forecast.ahead_seconds) * 1_000_000);
        ForecastPoint { at, median: forecast.median() + offset, low, high }
    };
    Ok(scaler.forecast(&key, minutes)?.into_iter().map(to_point).collect())
}

fn format_time(at: i64) -> String {
    Timestamp::from_microsecond(at).map(|time| time.to_string()).unwrap_or_default()
}

fn render_json(predicted: &[ForecastPoint], limit: Option<Exhaustion>) -> Result<String> {
    let forecast = predicted.iter().map(|expected| {
        json!({"time": format_time(expected.at), "low": expected.low, "expected": expected.median, "high": expected.high})
    });
    let forecast: Vec<_> = forecast.collect();
    Ok(serde_json::to_string(&json!({ "forecast": forecast, "limit": limit }))? + "\n")
}

/// Renders one row per hour, or one per five minutes for a short forecast.
fn render_table(predicted: &[ForecastPoint], limit: Option<Exhaustion>) -> String {
    let mut text = format!("{:<22}{:>12}{:>12}{:>12}\n", "time", "low", "expected", "high");
    let stride = if predicted.len() > 24 { 12 } else { 1 };
    for expected in predicted.iter().skip(stride - 1).step_by(stride) {
        let ForecastPoint { at, median, low, high } = expected;
        // Writing to a `String` cannot fail.
        let _written = writeln!(text, "{:<22}{low:>12.3}{median:>12.3}{high:>12.3}", format_time(*at));
    }
    if let Some(limit) = limit {
        let _written = writeln!(text, "limit: {limit}");
    }
    text
}

fn render_plot(args: &Args, history: &[Point], predicted: &[ForecastPoint]) -> Result<String> {
    let end = history.last().map_or(0, |point| point.at);
    let plot_start = end.saturating_sub(i64::from(args.minutes) * 60_000_000 * PLOT_HISTORY_FACTOR);
    let recent = history.iter().filter(|point| point.at >= plot_start).map(|point| (point.at, point.value));
    let lines = vec![
        PlotLine { name: "observed", points: recent.collect(), colour: BLUE },
        PlotLine {
            name: "expected",
            points: predicted.iter().map(|expected| (expected.at, expected.median)).collect(),
            colour: RED,
        },
    ];
    let band = predicted.iter().map(|expected| (expected.at, expected.low, expected.high)).collect();
    let panel = PlotPanel { lines, band, limit: args.limit, weight: 4, ..PlotPanel::default() };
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

    fn sampled_every(minutes: i64) -> Vec<Point> {
        let times = (0..6 * 1440 / minutes).map(|number| number * minutes * MINUTE);
        times.map(|at| Point { at, value: wave(at) }).collect()
    }

    #[test]
    fn half_hourly_values_suffice_to_forecast_a_day() {
        let history = sampled_every(30);
        assert!(!is_too_sparse(&history) && is_too_sparse(&sampled_every(240)));
        for expected in predict(&history, 1440).unwrap() {
            assert!((expected.median - wave(expected.at)).abs() < 5.0, "{}", expected.median);
        }
    }
}
