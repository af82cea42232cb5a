//! Migration and failover of a counter with 100 MB of state under 10,000 items/s, on three hosts on loopback.
//!
//! `bench-failover [SECTION...] [--rounds N]` runs all sections by default:
//!
//! | section | measures | rounds |
//! |---|---|---|
//! | `move` | moves to a host without a copy, with the default options | 30 |
//! | `uncompressed` | the same without compression | 30 |
//! | `standby` | moves to the standby | 30 |
//! | `kill` | failover after `kill -9`, of the leader and of a follower in turn | 10 |
//! | `cost` | the CPU time and the syncs of the owner, without and with a standby | 3 |
//!
//! ```text
//! edge-1: source ──> edge-2 or edge-3: count ──> edge-1: sink        both links are durable
//! ```
//! The hosts are processes of this program. Their data is in the temporary folder, so `TMPDIR` selects the disk. A lost,
//! doubled or miscounted item fails the benchmark; a speed never does.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark prints its results")]

mod arrivals;
mod cluster;
mod cost;

mod floors;
mod kills;
mod moves;
mod nodes;

use std::{env, process::ExitCode};

use anyhow::{Context, Result, bail};

use self::moves::MoveKind;

const SECTIONS: [&str; 5] = ["move", "uncompressed", "standby", "kill", "cost"];

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    if arguments.first().is_some_and(|command| command == "serve") {
        return kailash::cli::main_with(nodes::register);
    }
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn run(arguments: &[String]) -> Result<()> {
    let mut sections = Vec::new();
    let mut rounds = None;
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--rounds" => {
                let number =
                    arguments.next().and_then(|number| number.parse().ok()).filter(|number| *number > 0);
                rounds = Some(number.context("`--rounds` needs a positive number")?);
            }
            section if SECTIONS.contains(&section) => sections.push(section),
            other => bail!("unknown argument `{other}`: use `--rounds N` and any of {SECTIONS:?}"),
        }
    }
    if sections.is_empty() {
        sections.extend(SECTIONS);
    }
    for section in sections {
        let mut cluster = cluster::BenchCluster::start().await?;
        let measured = match section {
            "move" => moves::measure(&mut cluster, MoveKind::Compressed, rounds.unwrap_or(30)).await,
            "uncompressed" => {
                moves::measure(&mut cluster, MoveKind::Uncompressed, rounds.unwrap_or(30)).await
            }
            "standby" => moves::measure(&mut cluster, MoveKind::ToStandby, rounds.unwrap_or(30)).await,
            "kill" => kills::measure(&mut cluster, rounds.unwrap_or(10)).await,
            _ => cost::measure(&mut cluster, rounds.unwrap_or(3)).await,
        };
        if measured.is_err() {
            cluster.print_diagnostics().await;
        }
        cluster.kill_all();
        measured.with_context(|| format!("section `{section}`"))?;
    }
    Ok(())
}
