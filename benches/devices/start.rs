//! The time from the start of a device's process to its first result without a network, and its idle memory.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use anyhow::Result;

use crate::{
    counters::ResidentMemory,
    median,
    process::{HostProcess, PROGRAM},
    workload::{FILL_CONCURRENCY, cache_pipeline, execute, execute_all, max_running},
};

const STARTS: usize = 15;

/// The numbers of results in the outbox at a start.
const BACKLOGS: [usize; 2] = [0, 100_000];

/// Memory settles after a run, and no event signals when.
const SETTLING_TIME: Duration = Duration::from_millis(300);

pub(crate) async fn measure() -> Result<()> {
    let root = tempfile::tempdir()?;
    // The hub stops at once, so the device finds none.
    let mut settings = HostProcess::hub(root.path(), true).await?.uplink_settings().await?;
    settings.push("edge.auto_sync=true".into());

    println!("\nStart after `kill -9` without a network; medians of {STARTS}, files in the page cache\n");
    println!("| results in the outbox | first result | idle, resident | anonymous | file-backed |");
    println!("|---|---|---|---|---|");
    for backlog in BACKLOGS {
        let device = HostProcess::device(root.path(), &[max_running(FILL_CONCURRENCY)]).await?;
        cache_pipeline(&device).await?;
        execute_all(&device, 0..backlog, FILL_CONCURRENCY).await?;
        drop(device);

        let mut times = Vec::new();
        let mut memory = Vec::new();
        for number in 0..STARTS {
            let started = Instant::now();
            let device = HostProcess::device(root.path(), &settings).await?;
            execute(&mut device.connect().await?, number).await?;
            times.push(started.elapsed().as_secs_f64() * 1e3);
            tokio::time::sleep(SETTLING_TIME).await;
            memory.push(ResidentMemory::of(device.pid())?);
        }
        let megabytes = |part: fn(ResidentMemory) -> f64| median(memory.iter().copied().map(part).collect());
        println!(
            "| {backlog} | {:.1} ms | {:.1} MB | {:.1} MB | {:.1} MB |",
            median(times),
            megabytes(ResidentMemory::total),
            megabytes(|memory| memory.anonymous),
            megabytes(|memory| memory.file_backed),
        );
    }

    let print_version = |_| {
        let started = Instant::now();
        Command::new(PROGRAM).arg("--version").output().map(|_| started.elapsed().as_secs_f64() * 1e3)
    };
    let floor = median((0..STARTS).map(print_version).collect::<Result<_, _>>()?);
    println!("\nfloor: `kailash --version` takes {floor:.1} ms");
    Ok(())
}
