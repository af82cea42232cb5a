//! What the bench programs share. `benches/run` starts them, and turns their figures into tables.

mod process;

use std::{env, fmt::Display, io, net::TcpListener, path::PathBuf};

pub use process::{HostProcess, START_TIMEOUT};

/// Prints one sample for each of the `cells` of a row, which are pairs of a column and a value.
#[expect(clippy::print_stdout, reason = "a bench prints its figures")]
pub fn report(row: impl Display, cells: &[(&str, f64)]) {
    for (column, value) in cells {
        println!("{row}\t{column}\t{value:.4}");
    }
}

/// Returns the percentile at `share` by the nearest rank. With fewer than 100 samples, p99 is the maximum.
#[must_use]
pub fn percentile(samples: &[f64], share: f64) -> f64 {
    let mut sorted = samples.to_vec();
    sorted.sort_by(f64::total_cmp);
    let rank = (share * sorted.len() as f64).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
}

/// Returns the program that the variable `KAILASH` names, or else the one beside this bench.
#[must_use]
pub fn program() -> PathBuf {
    let beside = || env::current_exe().unwrap_or_default().with_file_name("kailash");
    env::var_os("KAILASH").map_or_else(beside, PathBuf::from)
}

/// Returns a loopback port on which nothing listens.
///
/// # Errors
/// No port is free.
pub fn free_port() -> io::Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}
