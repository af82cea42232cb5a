//! Measures runs of workflows whose nodes are trivial tasks.

use std::{path::Path, sync::Arc, time::Instant};

use kailash_core::{
    Services, Workflow, WorkflowBuilder,
    exec::MemoryBlobStore,
    log::{Folder, LogSettings, SegmentRunLog},
    value,
    workflow::Params,
};
use kailash_runtime::{DistributedRuntime, Journal, Route, Settings};

use crate::{
    BenchResult,
    node::registry,
    process::{RedisProcess, WorkerProcess, cpu},
    quantile,
};

/// The number of one-node runs that are executed in sequence.
const SINGLE_TASK_RUNS: usize = 2000;

fn workflow(nodes: usize, layer: usize) -> BenchResult<Workflow> {
    let mut builder = WorkflowBuilder::new("bench");
    for node in 0..nodes {
        builder.add_node("Give", format!("n{node}"), value!({}));
        // Connected crosswise, so that no nodes form a chain.
        for upstream in [node, node + 1].into_iter().filter(|_| node >= layer) {
            let upstream = (node / layer - 1) * layer + upstream % layer;
            builder.connect(&format!("n{upstream}.out"), &format!("n{node}.x"));
        }
    }
    builder.build(&registry()?).map_err(|issues| issues.to_string().into())
}

/// Executes one run of `count` independent tasks. Returns tasks per second and CPU µs per task, summed over all
/// processes.
pub(crate) async fn fan_out(
    redis: &RedisProcess,
    workers: &[WorkerProcess],
    count: usize,
) -> BenchResult<(f64, f64)> {
    let runtime = DistributedRuntime::connect(&redis.url(), Services::default()).await?;
    let workflow = workflow(count, count)?;
    runtime
        .execute_async(&self::workflow(64, 64)?, Params::new())
        .await
        .map_err(|error| error.to_string())?;
    let total_cpu = || -> BenchResult<f64> {
        let workers = workers.iter().map(WorkerProcess::cpu).sum::<BenchResult<f64>>()?;
        Ok(workers + redis.cpu()? + cpu(std::process::id())?)
    };
    let started = Instant::now();
    let before = total_cpu()?;
    runtime.execute_async(&workflow, Params::new()).await.map_err(|error| error.to_string())?;
    #[expect(clippy::cast_precision_loss, reason = "few tasks")]
    let count = count as f64;
    Ok((count / started.elapsed().as_secs_f64(), (total_cpu()? - before) * 1e6 / count))
}

/// Returns the duration in seconds of a graph of 10,000 nodes in 100 layers.
pub(crate) async fn layered(redis: &RedisProcess) -> BenchResult<f64> {
    let runtime = DistributedRuntime::connect(&redis.url(), Services::default()).await?;
    let workflow = workflow(10_000, 100)?;
    let started = Instant::now();
    runtime.execute_async(&workflow, Params::new()).await.map_err(|error| error.to_string())?;
    Ok(started.elapsed().as_secs_f64())
}

/// Returns p50 and p99 in ms of sequential one-task runs. With a journal, each run is durable when it returns.
pub(crate) async fn single_task(redis: &RedisProcess, journal: Option<&Path>) -> BenchResult<(f64, f64)> {
    let folder = journal.map(tempfile::tempdir_in).transpose()?;
    let journal = folder.as_ref().map(|folder| -> BenchResult<Journal> {
        let log = SegmentRunLog::open(Folder::open(folder.path())?, LogSettings::default())?;
        Ok(Journal::new(Arc::new(log), Arc::new(MemoryBlobStore::default())))
    });
    let settings = Settings { journal: journal.transpose()?, ..Settings::default() };
    let route = Route::default();
    let runtime =
        DistributedRuntime::with_settings(&redis.url(), &route, Services::default(), settings).await?;
    let workflow = workflow(1, 1)?;
    let mut times = Vec::with_capacity(SINGLE_TASK_RUNS);
    for iteration in 0..SINGLE_TASK_RUNS + 100 {
        let started = Instant::now();
        runtime.execute_async(&workflow, Params::new()).await.map_err(|error| error.to_string())?;
        if iteration >= 100 {
            times.push(started.elapsed().as_secs_f64() * 1e3);
        }
    }
    Ok((quantile(&mut times, 0.5), quantile(&mut times, 0.99)))
}
