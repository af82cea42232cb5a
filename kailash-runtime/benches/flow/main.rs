//! Benchmarks of flow links.
//!
//! Within one process, the baseline is a bare tokio channel with the same items. Between two processes, it is a raw
//! socket or plain Redis commands with the same bytes.
//!
//! ```sh
//! cargo bench -p kailash-runtime --bench flow [-- --only PART --seconds N --rounds N --folder FOLDER]
//! ```
//! The parts are `in_process`, `sockets`, `round_trip`, `keyed` and `redis`. The last needs `--features redis` and
//! `redis-server`. Each result is the median of rounds that alternate between flow and baseline. Durable links are
//! stored in `FOLDER`, which must be on a disk (default: the current folder).
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark prints its results")]

mod arrival_stats;
mod baseline;
mod channel;
#[cfg(feature = "redis")]
#[path = "../distributed/baseline.rs"]
mod floor;
mod hop;
mod in_process;
mod keyed;
mod nodes;
#[cfg(feature = "redis")]
#[path = "../distributed/process.rs"]
#[expect(dead_code, reason = "only the other benchmark uses its workers")]
mod process;
#[cfg(feature = "redis")]
mod redis;
#[cfg(feature = "isolated")]
mod round_trip;
mod sender;
mod socket;
mod sockets;
mod split_flow;

use std::{path::PathBuf, process::ExitCode, time::Duration};

/// The result of a benchmark step.
type BenchResult<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Runs one part of the benchmark and prints its results.
type BenchFn = fn(&BenchOptions) -> BenchResult;

/// The parts of the benchmark, by the names that `--only` accepts.
const PARTS: &[(&str, BenchFn)] = &[
    ("in_process", in_process::measure),
    ("sockets", sockets::measure),
    #[cfg(feature = "isolated")]
    ("round_trip", round_trip::measure),
    ("keyed", keyed::measure),
    #[cfg(feature = "redis")]
    ("redis", redis::measure),
];

/// The command-line options.
struct BenchOptions {
    /// The only part to run.
    only: Option<String>,
    /// The duration of one measurement.
    duration: Duration,
    rounds: usize,
    folder: PathBuf,
}

/// The traffic on a link: `batch` items of `bytes` each, repeated after every `pause`.
#[derive(Clone, Copy)]
struct Workload {
    bytes: usize,
    batch: usize,
    pause: Duration,
}

impl Workload {
    /// Returns how long to measure: long enough for the 100 items that a p99 needs.
    fn measurement_time(self, options: &BenchOptions) -> Duration {
        options.duration.max(self.pause * 100)
    }
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).filter(|arg| arg != "--bench").collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match &args[..] {
        ["send", args @ ..] => send(args),
        _ => parse_options(&args).and_then(|options| measure(&options)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the sender process for a part of the benchmark.
fn send(args: &[&str]) -> BenchResult {
    std::thread::spawn(sender::exit_on_stdin_eof);
    match args {
        ["sockets", mode, case, folder] => sockets::send(mode, case, folder),
        #[cfg(feature = "isolated")]
        ["round_trip", mode, folder] => round_trip::send(mode, folder),
        ["keyed", folder] => keyed::send(folder),
        #[cfg(feature = "redis")]
        ["redis", payload, url, folder] => redis::send(payload, url, folder),
        _ => Err(format!("unknown sender arguments `{}`", args.join(" ")).into()),
    }
}

fn parse_options(args: &[&str]) -> BenchResult<BenchOptions> {
    let mut options =
        BenchOptions { only: None, duration: Duration::from_secs(1), rounds: 5, folder: ".".into() };
    for pair in args.chunks(2) {
        match pair {
            ["--only", part] if PARTS.iter().any(|(name, _)| name == part) => {
                options.only = Some((*part).to_owned());
            }
            ["--seconds", seconds] => options.duration = Duration::from_secs_f64(seconds.parse()?),
            ["--rounds", count] => options.rounds = count.parse()?,
            ["--folder", folder] => options.folder = folder.into(),
            _ => return Err(format!("unknown option or invalid value `{}`", pair.join(" ")).into()),
        }
    }
    Ok(options)
}

fn measure(options: &BenchOptions) -> BenchResult {
    for (name, measure) in PARTS {
        if options.only.as_deref().is_none_or(|only| only == *name) {
            measure(options)?;
        }
    }
    Ok(())
}

/// Runs `round` repeatedly and returns the median of each of its results.
fn medians<const N: usize>(
    options: &BenchOptions,
    mut round: impl FnMut() -> BenchResult<[f64; N]>,
) -> BenchResult<[f64; N]> {
    let mut rounds = Vec::new();
    for _ in 0..options.rounds.max(1) {
        rounds.push(round()?);
    }
    let mut medians = [0.0; N];
    for (index, median) in medians.iter_mut().enumerate() {
        rounds.sort_by(|a, b| a[index].total_cmp(&b[index]));
        *median = rounds[rounds.len() / 2][index];
    }
    Ok(medians)
}
