//! `kailash simulate-warming`: simulates the policy that decides when to preload a key and how long to keep it loaded.

mod file;
mod online;
mod replay;

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::Result;

use crate::analysis::series::{TimeColumn, warn_of_ignored_options};

const EXAMPLES: &str = "\
Examples:
  kailash simulate-warming uses.csv
  kailash simulate-warming uses.csv --keep-alive 20 --plot uses.svg
  kailash simulate-warming access.csv --time when --key path --json
  printf 'I,resize,0,3,-1\\nI,resize,5,1,5\\n' | kailash simulate-warming --online
  tests/checks/accuracy/warming/policies.py --policies hybrid240 --cmd 'kailash simulate-warming --online'

The log is replayed minute by minute: the policy learns from earlier uses and decides after each use.
A use of a key that is not loaded is a cold start, including its first use. Uses of a key within the same
minute count as one.

With --online, each line of stdin reports a use, in time order: `I,KEY,MINUTE,COUNT,IDLE`. The command prints
`PREWARM,KEEPALIVE` in whole minutes before it reads the next line:
  0,10     keep the key loaded for 10 minutes
  50,15    unload it now, load it again after 50 minutes, then keep it loaded for 15
A decision applies until the next use of the key. IDLE, the minutes since the previous use, is ignored.
Exit status: 0 success, 1 the file cannot be read.";

/// A minute in microseconds.
const MINUTE: i64 = 60_000_000;

/// Simulate the warming policy on a usage log: when to preload a key, and how long to keep it loaded
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Usage log: a CSV file with a header and one row per use, in any order; `-` reads stdin
    #[arg(required_unless_present = "online")]
    file: Option<PathBuf>,
    #[command(flatten)]
    time: TimeColumn,
    /// Column with the key that was used [default: `key`, or else the second column]
    #[arg(long, value_name = "COLUMN")]
    key: Option<String>,
    /// Fixed keep-alive to compare with, in minutes after each use, up to one day
    #[arg(long, value_name = "MINUTES", default_value_t = 10, conflicts_with = "online")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1440))]
    keep_alive: u32,
    /// Plot the cold starts and the idle loaded keys to this file
    #[arg(long, value_name = "SVG", conflicts_with = "online")]
    plot: Option<PathBuf>,
    /// Print one JSON object: `{"uses", "learnt": {"cold_starts", "idle_minutes"}, "fixed": {..}}`
    #[arg(long, conflicts_with = "online")]
    json: bool,
    /// Print a decision for each line of stdin
    #[arg(long, conflicts_with = "file")]
    online: bool,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    if args.online {
        warn_of_ignored_options(&args.time, &[])?;
    }
    match &args.file {
        Some(file) => file::compare(args, file)?,
        None => online::decide()?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the whole minutes in a duration.
fn minutes(duration: Duration) -> i64 {
    (duration.as_secs() / 60) as i64
}
