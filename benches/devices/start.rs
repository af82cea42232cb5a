//! The time from the start of a device's process to its first result without a network, and its idle memory.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use anyhow::Result;
use kailash_benches::{program, report};

use crate::{
    counters::ResidentMemory,
    process::{connect, start_device, start_hub, uplink_settings},
    workload::{FILL_CONCURRENCY, cache_pipeline, execute, execute_all, max_running},
};

const STARTS: usize = 5;

/// The numbers of results in the outbox at a start.
const BACKLOGS: [usize; 2] = [0, 100_000];

/// Memory settles after a run, and no event signals when.
const SETTLING_TIME: Duration = Duration::from_millis(300);

pub(crate) async fn measure() -> Result<()> {
    let root = tempfile::tempdir()?;
    // The hub stops at once, so the device finds none.
    let mut settings = uplink_settings(&start_hub(root.path(), true).await?).await?;
    settings.push("edge.auto_sync=true".into());

    for backlog in BACKLOGS {
        let device = start_device(root.path(), &[max_running(FILL_CONCURRENCY)]).await?;
        cache_pipeline(&device).await?;
        execute_all(&device, 0..backlog, FILL_CONCURRENCY).await?;
        drop(device);

        for number in 0..STARTS {
            let started = Instant::now();
            let device = start_device(root.path(), &settings).await?;
            execute(&mut connect(&device).await?, number).await?;
            let millis = started.elapsed().as_secs_f64() * 1e3;
            tokio::time::sleep(SETTLING_TIME).await;
            let anonymous = ResidentMemory::of(device.pid())?.anonymous;
            report(
                format!("{backlog} results in the outbox"),
                &[("ms", millis), ("anonymous MB", anonymous)],
            );
        }
    }
    for _ in 0..STARTS {
        let started = Instant::now();
        Command::new(program()).arg("--version").output()?;
        report("floor: `kailash --version`", &[("ms", started.elapsed().as_secs_f64() * 1e3)]);
    }
    Ok(())
}
