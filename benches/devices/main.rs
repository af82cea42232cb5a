//! Benchmarks of a device and its hub, on loopback.
//!
//! `bench-devices [PART...]` runs all parts by default:
//!
//! | part | measures | beside |
//! |---|---|---|
//! | `runs` | stored runs per second, in this process and over HTTP | syncs of 4 KiB |
//! | `start` | the time from the start of the process to the first offline result, and idle memory | `kailash --version` |
//! | `wear` | the bytes that a device writes for each result | one sync of 4 KiB |
//! | `drain` | results per second from a full outbox into the hub | NATS JetStream, if `nats-server` is on `PATH`; with syncs, 2.10 or later |
//! | `fleet` | the CPU time and memory of a hub whose 10,000 devices report every minute | |
//! | `slope` | the same for 2,000 and 20,000 devices, which report without pauses | |
//!
//! The data is in the temporary folder, so `TMPDIR` selects the disk. A lost or doubled result fails the benchmark; a
//! speed never does.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark prints its results")]

mod counters;
mod drain;
mod fleet;
mod http;
mod nats;
mod process;
mod runs;
mod start;
mod wear;
mod workload;

use std::{env, process::ExitCode};

use anyhow::{Context, Result, bail};

const PARTS: [&str; 6] = ["runs", "start", "wear", "drain", "fleet", "slope"];

fn main() -> ExitCode {
    let mut parts: Vec<String> = env::args().skip(1).collect();
    if parts.is_empty() {
        parts.extend(PARTS.map(str::to_owned));
    }
    match run(&parts) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

#[tokio::main]
async fn run(parts: &[String]) -> Result<()> {
    if let Some(unknown) = parts.iter().find(|part| !PARTS.contains(&part.as_str())) {
        bail!("unknown part `{unknown}`: use any of {PARTS:?}");
    }
    for part in parts {
        let measured = match part.as_str() {
            "runs" => runs::measure().await,
            "start" => start::measure().await,
            "wear" => wear::measure().await,
            "drain" => drain::measure().await,
            "fleet" => fleet::measure_at_real_pace().await,
            _ => fleet::measure_slope().await,
        };
        measured.with_context(|| format!("part `{part}`"))?;
    }
    Ok(())
}
