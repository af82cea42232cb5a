//! Benchmark of cluster coordination against etcd: three local members each, with the same client, keys and values.
//!
//! ```sh
//! cargo build --release --bin kailash
//! cargo run --release --manifest-path benches/coordination/Cargo.toml --target-dir target [-- OPTIONS] [PART...]
//! ```
//! Parts: `puts`, `kills`, `memory` (default: all). Options: `--kailash PROGRAM` (default: the binary in
//! `target/release`), `--folder FOLDER` for member data (default: the current folder; it must be on a disk), `--rounds
//! N`, `--seconds N`, `--clients N` (only rows with this client count), `--kills N`, `--only kailash|etcd`. Without
//! `etcd` (Debian package `etcd-server`), only Kailash is measured.

mod cluster;
mod etcd;
mod figures;
mod floor;
mod grpc;
mod kailash;
mod kills;
mod load;
mod memory;
mod options;
mod process;
mod puts;
mod row;
mod wire;

use std::process::ExitCode;

use cluster::System;
use options::Options;
use tokio::signal::unix::{SignalKind, signal};

/// The result of a benchmark step.
type BenchResult<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> BenchResult {
    let options = Options::read(std::env::args().skip(1))?;
    let systems = System::available(&options);
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    executor.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        // Dropping the measurement kills its processes and removes their folders.
        tokio::select! {
            measured = measure(&systems, &options) => measured,
            _ = terminate.recv() => Err("terminated".into()),
            _ = tokio::signal::ctrl_c() => Err("interrupted".into()),
        }
    })
}

async fn measure(systems: &[System], options: &Options) -> BenchResult {
    println!("{}\nload before: {}", figures::machine()?, figures::load()?);
    if options.has("puts") {
        puts::measure(systems, options).await?;
    }
    if options.has("kills") {
        kills::measure(systems, options).await?;
    }
    if options.has("memory") {
        memory::measure(systems, options).await?;
    }
    println!("\nload after: {}", figures::load()?);
    Ok(())
}
