//! `kailash forecast`: forecasts a time series.

use std::{fmt::Write as _, path::PathBuf, process::ExitCode, time::Duration};

use anyhow::{Result, bail};
use jiff::Timestamp;
use kailash_core::time_text::parse_zone;
use kailash_edge::{
    forecast::{Calendar, ForecastError, ForecastPoint, SeriesHistory, point_count},
    monitor::{
        analytics::{Forecast as Exhaustion, Point, exhaustion, points},
        series::Aggregate,
    },
};
use kailash_nodes::data::table::read_holidays;
use kailash_testing::render::parse_duration;
use serde_json::json;

use crate::{
    analysis::{
        plot::{self, BLUE, PlotLine, PlotPanel, RED},
        series::{self, SeriesColumns},
    },
    terminal::{file, warning::warn},
};

const EXAMPLES: &str = "\
Examples:
  kailash forecast requests.csv
  kailash forecast requests.csv --horizon 1h --plot requests.svg
  kailash forecast orders.csv --horizon 7d --step 1h --timezone Europe/Vienna --holidays holidays.csv
  kailash forecast disk.csv --limit 1                  estimate when the disk is full

The model learns the patterns of hours, days and weeks, in the local time of --timezone.
Each row forecasts one value, not the sum of a step. `low` and `high` bound an 80 % prediction interval.
Exit status: 0 success, 1 a file cannot be read or has no values, or the horizon or the step is out of range.";

const DEFAULT_STEP: Duration = Duration::from_mins(5);

/// Values that are further apart are forecast at their own step.
const SPARSE_STEP: Duration = Duration::from_hours(3);

/// The length of history in a plot, as a multiple of the forecast horizon.
const PLOT_HISTORY_FACTOR: i64 = 3;

/// Forecast a time series, and estimate when it reaches a limit
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// CSV file with a header; `-` reads stdin
    file: PathBuf,
    #[command(flatten)]
    columns: SeriesColumns,
    /// Forecast horizon in minutes, up to one day
    #[arg(long, default_value_t = 1440, value_parser = clap::value_parser!(u32).range(5..=1440))]
    minutes: u32,
    /// Forecast horizon, such as `90m` or `7d`, up to a week
    #[arg(long, value_name = "DURATION", value_parser = parse_length, conflicts_with = "minutes")]
    horizon: Option<Duration>,
    /// Time between forecasts, such as `1h` [default: 5m, or the step of values that are over three hours apart]
    #[arg(long, value_name = "DURATION", value_parser = parse_length)]
    step: Option<Duration>,
    /// File with past and future holidays, one date a row
    #[arg(long, value_name = "FILE")]
    holidays: Option<PathBuf>,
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

impl Args {
    fn horizon(&self) -> Duration {
        self.horizon.unwrap_or(Duration::from_mins(self.minutes.into()))
    }

    fn calendar(&self) -> Result<Calendar> {
        let calendar =
            self.columns.timezone().map(parse_zone).transpose()?.map(Calendar::new).unwrap_or_default();
        let Some(path) = &self.holidays else { return Ok(calendar) };
        let holidays = read_holidays(path).map_err(|error| series::file_error(path, &error))?;
        Ok(calendar.with_holidays(holidays))
    }
}

/// The forecast for one time, in microseconds since 1970.
struct ForecastRow {
    at: i64,
    median: f64,
    low: f64,
    high: f64,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let history = series::read(&args.file, &args.columns)?;
    let history: Vec<Point> = history
        .into_iter()
        .filter(|point| point.value.is_finite())
        .map(|point| Point { at: point.at, value: point.value })
        .collect();
    let step = args.step.unwrap_or_else(|| default_step(&history).min(args.horizon()));
    let predicted = predict(&history, &args.calendar()?, args.horizon(), step)?;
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
    // Unless a step is requested, a long table has one row an hour.
    let stride = if args.step.is_none() && step == DEFAULT_STEP && predicted.len() > 24 { 12 } else { 1 };
    file::write(
        None,
        &if args.json { render_json(&predicted, limit)? } else { render_table(&predicted, stride, limit) },
    )?;
    Ok(ExitCode::SUCCESS)
}

fn parse_finite(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|value: &f64| value.is_finite()).ok_or("must be a finite number")
}

fn parse_length(text: &str) -> Result<Duration, &'static str> {
    parse_duration(text).ok_or("expected a duration such as `30s`, `15m`, `1h` or `7d`")
}

fn default_step(history: &[Point]) -> Duration {
    let gaps = history.windows(2).map(|pair| pair[1].at.abs_diff(pair[0].at));
    let mut gaps: Vec<_> = gaps.filter(|gap| *gap > 0).map(Duration::from_micros).collect();
    gaps.sort_unstable();
    gaps.get(gaps.len() / 2).copied().filter(|gap| *gap > SPARSE_STEP).unwrap_or(DEFAULT_STEP)
}

fn predict(
    values: &[Point],
    calendar: &Calendar,
    horizon: Duration,
    step: Duration,
) -> Result<Vec<ForecastRow>> {
    let Some(last) = values.last() else { bail!("the series has no values") };
    let mut history = SeriesHistory::default();
    values.iter().for_each(|point| history.record(point.at, point.value));
    let forecast = match history.forecast(calendar, horizon, step) {
        Err(error @ ForecastError::TooLittleHistory { .. }) => {
            warn(&format!("{error}; the rows repeat the last value, without an interval"))?;
            let times = (1..=point_count(horizon, step)? as i64)
                .map(|number| last.at + number * step.as_micros() as i64);
            let Point { value, .. } = *last;
            return Ok(times.map(|at| ForecastRow { at, median: value, low: value, high: value }).collect());
        }
        forecast => forecast?,
    };
    if let Some(start) = history.newest_at().filter(|start| *start < last.at) {
        warn(&format!(
            "the forecast starts at {}, because the rows after it have implausible times or values",
            format_time(start)
        ))?;
    }
    let to_row =
        |ForecastPoint { at, low, expected, high, .. }| ForecastRow { at, median: expected, low, high };
    Ok(forecast.into_iter().map(to_row).collect())
}

fn format_time(at: i64) -> String {
    Timestamp::from_microsecond(at).map(|time| time.to_string()).unwrap_or_default()
}

fn render_json(predicted: &[ForecastRow], limit: Option<Exhaustion>) -> Result<String> {
    let forecast = predicted.iter().map(|expected| {
        json!({"time": format_time(expected.at), "low": expected.low, "expected": expected.median, "high": expected.high})
    });
    let forecast: Vec<_> = forecast.collect();
    Ok(serde_json::to_string(&json!({ "forecast": forecast, "limit": limit }))? + "\n")
}

/// Renders the last of each `stride` rows.
fn render_table(predicted: &[ForecastRow], stride: usize, limit: Option<Exhaustion>) -> String {
    let mut text = format!("{:<22}{:>12}{:>12}{:>12}\n", "time", "low", "expected", "high");
    for expected in predicted.iter().skip(stride - 1).step_by(stride) {
        let ForecastRow { at, median, low, high } = expected;
        // Writing to a `String` cannot fail.
        let _written = writeln!(text, "{:<22}{low:>12.3}{median:>12.3}{high:>12.3}", format_time(*at));
    }
    if let Some(limit) = limit {
        let _written = writeln!(text, "limit: {limit}");
    }
    text
}

fn render_plot(args: &Args, history: &[Point], predicted: &[ForecastRow]) -> Result<String> {
    let end = history.last().map_or(0, |point| point.at);
    let plot_start = end.saturating_sub(args.horizon().as_micros() as i64 * PLOT_HISTORY_FACTOR);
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
