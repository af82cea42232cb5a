//! `kailash detect`: detects anomalies in a time series.

mod file;
mod online;

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use jiff::tz::TimeZone;
use kailash_core::time_text::parse_zone;
use kailash_edge::anomaly::{Detector, DetectorQuality, DetectorSettings};

use crate::analysis::series::SeriesColumns;

const EXAMPLES: &str = "\
Examples:
  kailash detect temperature.csv
  kailash detect temperature.csv --plot temperature.svg --out scores.csv
  kailash detect metrics.csv --time when --value cpu --json
  sensor | kailash detect --online

Each value is scored against earlier values only, as in a live stream. A score of 0.9 or more raises an alarm;
anomalies that directly follow an alarm count as part of it. Daily and weekly patterns follow --timezone.
With --online, the score (0 to 1) of each `TIME,VALUE` line is printed before the next line is read.
Exit status: 0 success, with or without alarms; 1 the file cannot be read.";

/// Detect anomalies in a time series
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// CSV file or workbook; `-` reads stdin
    #[arg(required_unless_present = "online")]
    file: Option<PathBuf>,
    #[command(flatten)]
    columns: SeriesColumns,
    /// Trade-off between accuracy and cost per value
    #[arg(long, value_enum, default_value_t)]
    grade: DetectorGrade,
    /// Accepted number of false alarms a week; more make the detector more sensitive
    #[arg(long, value_name = "N", value_parser = parse_positive)]
    false_alarms_per_week: Option<f64>,
    /// Write the rows with their scores, rarities and expected ranges to this file, as CSV
    #[arg(long, value_name = "CSV", conflicts_with = "online")]
    out: Option<PathBuf>,
    /// Plot the series, its expected range, its scores and its alarms to this file
    #[arg(long, value_name = "SVG", conflicts_with = "online")]
    plot: Option<PathBuf>,
    /// Print one JSON object: `{"values", "alarms": [{"time", "value", "score", "rarity", "low", "high", "since", "reason", "explanation"}]}`
    #[arg(long, conflicts_with = "online")]
    json: bool,
    /// Print a score for each line of stdin
    #[arg(long, conflicts_with = "file")]
    online: bool,
}

#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
enum DetectorGrade {
    /// Most accurate
    #[default]
    Deep,
    /// Small and fast, for very many series
    Fast,
}

impl DetectorGrade {
    fn detector(self) -> Detector {
        Detector::new(match self {
            Self::Deep => DetectorQuality::Deep,
            Self::Fast => DetectorQuality::Fast,
        })
    }
}

fn parse_positive(text: &str) -> Result<f64, &'static str> {
    text.parse()
        .ok()
        .filter(|number: &f64| number.is_finite() && *number > 0.0)
        .ok_or("must be a number greater than 0")
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let zone = args.columns.timezone().map_or(Ok(TimeZone::UTC), parse_zone)?;
    let settings = DetectorSettings::new(zone, args.false_alarms_per_week);
    match &args.file {
        Some(file) => file::detect(args, file, &settings)?,
        None => online::detect(args.grade.detector(), &settings, &args.columns)?,
    }
    Ok(ExitCode::SUCCESS)
}
