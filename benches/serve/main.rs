//! HTTP API benchmark: a trivial workflow executed over HTTP, compared with a bare axum handler that echoes JSON.
//!
//! `cargo bench --bench serve [-- --seconds N --rounds N]` needs `wrk` from the system's packages. Each candidate runs
//! in its own process, once per round, and results are medians over rounds. The benchmark also measures the startup
//! time and memory of `kailash serve`, and the memory of 100,000 suspended runs.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark prints its results")]

mod candidates;
mod idle;
mod load;
mod suspended;

use std::{env, process::ExitCode};

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let args: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result = match args.as_slice() {
        ["candidate", name, folder] => candidates::serve(name, folder.as_ref()),
        ["suspended", folder] => suspended::measure(folder.as_ref()),
        options => {
            load::compare(options).and_then(|()| idle::measure()).and_then(|()| suspended::measure_in_child())
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// The result of a benchmark step.
pub(crate) type BenchResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// Returns the median of `values`.
pub(crate) fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// The resident memory of process `pid`, in MB.
pub(crate) fn resident_mb(pid: u32) -> BenchResult<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).ok_or("no VmRSS")?;
    Ok(line.trim().trim_end_matches(" kB").trim().parse::<f64>()? / 1024.0)
}
