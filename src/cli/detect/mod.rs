//! `kailash detect`: what is out of the ordinary in a time series.

mod file;
mod online;

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use kailash_edge::anomaly::{Detector, DetectorQuality};

use super::series::Columns;

const EXAMPLES: &str = "\
Examples:
  kailash detect temperature.csv
  kailash detect temperature.csv --plot temperature.svg --out scores.csv
  kailash detect metrics.csv --time when --value cpu --json
  sensor | kailash detect --online

Each value is judged by those before it alone, as if it came just now. A value with a score of 0.9 or more is an alarm;
what follows an alarm belongs to it.
With --online each line `TIME,VALUE` is answered with its score, from 0 to 1, before the next one is read.
Exit status: 0 done, also with alarms; 1 a file that cannot be read.";

/// Find what is out of the ordinary in a time series
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// A CSV file with a header; `-` reads stdin
    #[arg(required_unless_present = "online")]
    file: Option<PathBuf>,
    #[command(flatten)]
    columns: Columns,
    /// How much is spent on each value
    #[arg(long, value_enum, default_value_t)]
    grade: Depth,
    /// Write the rows with their scores to this file, as CSV
    #[arg(long, value_name = "CSV", conflicts_with = "online")]
    out: Option<PathBuf>,
    /// Draw the series, its scores and its alarms
    #[arg(long, value_name = "SVG", conflicts_with = "online")]
    plot: Option<PathBuf>,
    /// Print one JSON object: `{"values", "alarms": [{"time", "value", "score", "reason"}]}`
    #[arg(long, conflicts_with = "online")]
    json: bool,
    /// Answer each line of stdin with its score
    #[arg(long, conflicts_with = "file")]
    online: bool,
}

#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
enum Depth {
    /// The best judgement
    #[default]
    Deep,
    /// Small and quick, for very many series
    Fast,
}

impl Depth {
    fn detector(self) -> Detector {
        Detector::new(match self {
            Self::Deep => DetectorQuality::Deep,
            Self::Fast => DetectorQuality::Fast,
        })
    }
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    match &args.file {
        Some(file) => file::detect(args, file)?,
        None => online::detect(args.grade.detector())?,
    }
    Ok(ExitCode::SUCCESS)
}
