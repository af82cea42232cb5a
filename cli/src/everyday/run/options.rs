//! The execution and output options that `run` and `resume` share.

use std::{path::PathBuf, time::Duration};

/// The names of the available runtimes.
const RUNTIMES: &[&str] = &[
    "local",
    "parallel",
    #[cfg(feature = "redis")]
    "distributed",
];

/// The options of every command that runs a workflow.
#[derive(Debug, clap::Args)]
pub(crate) struct RunOptions {
    /// Runtime: `local` uses one thread, `parallel` all cores, `distributed` workers (`kailash worker`)
    #[arg(long, default_value = "local", value_parser = clap::builder::PossibleValuesParser::new(RUNTIMES))]
    pub(crate) runtime: String,
    #[cfg(feature = "redis")]
    #[command(flatten)]
    pub(crate) distributed: super::remote::DistributedOptions,
    /// Print one JSON object
    #[arg(long, conflicts_with = "names")]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) output: crate::terminal::output_option::OutputOption,
    /// Stream events to stderr, one JSON object per line
    #[arg(long)]
    pub(crate) events: bool,
    /// Time limit for the run in seconds; overrides the document
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds)]
    pub(crate) timeout: Option<Duration>,
    /// Maximum number of async nodes in flight
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) max_concurrency: Option<u32>,
    /// Memory limit for the values of the run [default: three quarters of the machine's memory]
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) max_value_bytes: Option<u64>,
    /// Do not print progress or warnings to stderr
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Environment variable that a pipeline may read although its name looks like a secret; repeatable
    #[arg(long, value_name = "NAME")]
    pub(crate) allow_env: Vec<String>,
    /// Folder of the journal that records the progress of runs; without it, nothing is persisted
    #[arg(long, value_name = "FOLDER", env = "KAILASH_JOURNAL")]
    pub(crate) journal: Option<PathBuf>,
}

/// Parses a positive duration in seconds.
pub(crate) fn parse_seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| "not a number of seconds".to_owned())?;
    match Duration::try_from_secs_f64(seconds) {
        Ok(duration) if !duration.is_zero() => Ok(duration),
        _ => Err("must be greater than 0".to_owned()),
    }
}
