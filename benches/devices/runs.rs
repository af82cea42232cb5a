//! Runs per second whose results are durable in the outbox when the caller gets them.
//!
//! Concurrent runs share a sync of the disk, so the rate depends on their number.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use kailash::{
    RunStatus,
    host::{
        Host,
        config::Layers,
        device::{Device, ExecuteOptions},
    },
    pipeline::Includes,
};
use kailash_benches::report;

use crate::{
    counters::cpu_seconds,
    process::{connect, start_device},
    workload::{self, PIPELINE, SyncedBlocks},
};

/// The numbers of callers. The device has the default `max_concurrent` of 2.
const CONCURRENCIES: [usize; 3] = [1, 2, 32];

const ROUND_TIME: Duration = Duration::from_secs(1);

const FLOOR_SYNCS: usize = 500;

struct RunRate {
    per_second: f64,
    /// The CPU time of the device's process for each run. In this process, it includes that of the callers.
    cpu_us: f64,
}

pub(crate) async fn measure() -> Result<()> {
    for callers in CONCURRENCIES {
        let in_process = run_in_process(tempfile::tempdir()?.path(), callers).await?;
        let over_http = run_over_http(tempfile::tempdir()?.path(), callers).await?;
        report(
            format!("callers: {callers}"),
            &[
                ("`Device::execute`, runs/s", in_process.per_second),
                ("over HTTP, runs/s", over_http.per_second),
                ("over HTTP, CPU µs", over_http.cpu_us),
            ],
        );
    }

    let blocks = SyncedBlocks::allocate(&std::env::temp_dir(), FLOOR_SYNCS)?;
    let started = Instant::now();
    blocks.write_each()?;
    let syncs = FLOOR_SYNCS as f64 / started.elapsed().as_secs_f64();
    report("floor: one sync of 4 KiB at a time", &[("`Device::execute`, runs/s", syncs)]);
    Ok(())
}

/// Times `callers`, each of which returns its number of runs. Returns their rate and their sum.
async fn time_callers(
    pid: u32,
    callers: impl Future<Output = Result<Vec<usize>>>,
) -> Result<(RunRate, usize)> {
    let cpu_before = cpu_seconds(pid)?;
    let started = Instant::now();
    let runs: usize = callers.await?.into_iter().sum();
    let elapsed = started.elapsed();
    let cpu = cpu_seconds(pid)? - cpu_before;
    Ok((RunRate { per_second: runs as f64 / elapsed.as_secs_f64(), cpu_us: cpu * 1e6 / runs as f64 }, runs))
}

async fn run_in_process(root: &Path, concurrency: usize) -> Result<RunRate> {
    let settings =
        [format!("host.data={}", root.display()), "edge.auto_sync=false".into(), workload::max_running(2)];
    let host = Host::start(Layers::new().settings(settings.iter().map(String::as_str))?.config()?).await?;
    let device = host.device.clone().context("the host is no device")?;
    device
        .cache_pipeline(PIPELINE, serde_json::from_value(workload::document())?, None, &Includes::new())
        .await?;

    let end = Instant::now() + ROUND_TIME;
    let caller = async |_| tokio::spawn(execute_until(device.clone(), end)).await?;
    let callers = try_join_all((0..concurrency).map(caller));
    let (rate, runs) = time_callers(std::process::id(), callers).await?;
    let pending = device.status().pending_results;
    ensure!(pending == runs as u64, "the outbox has {pending} of {runs} results");
    host.stop().await;
    Ok(rate)
}

async fn execute_until(device: Device, end: Instant) -> Result<usize> {
    let mut runs = 0;
    while Instant::now() < end {
        let inputs = serde_json::from_value(workload::inputs(runs))?;
        let result = device.execute(PIPELINE, inputs, ExecuteOptions::default()).await?.result;
        ensure!(result.status == RunStatus::Completed, "a run has failed: {result:?}");
        runs += 1;
    }
    Ok(runs)
}

async fn run_over_http(root: &Path, concurrency: usize) -> Result<RunRate> {
    let device = start_device(root, &[]).await?;
    workload::cache_pipeline(&device).await?;

    let end = Instant::now() + ROUND_TIME;
    let caller = async |_| {
        let mut connection = connect(&device).await?;
        let mut runs = 0;
        while Instant::now() < end {
            workload::execute(&mut connection, runs).await?;
            runs += 1;
        }
        anyhow::Ok(runs)
    };
    let (rate, runs) = time_callers(device.pid(), try_join_all((0..concurrency).map(caller))).await?;
    let status = connect(&device).await?.get("/status").await?;
    ensure!(status["pending_results"] == runs, "the outbox should have {runs} results: {status}");
    Ok(rate)
}
