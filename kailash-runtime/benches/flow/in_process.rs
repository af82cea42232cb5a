//! Benchmarks links within one process against a bare channel.

use std::time::Duration;

use kailash_core::{
    Registry, Services,
    workflow::{Params, Qos},
};
use kailash_runtime::{FlowRuntime, NodeStats, System};

use super::{BenchOptions, BenchResult, Workload, channel, medians, nodes};

/// Runs the benchmark and prints the results.
pub(super) fn measure(options: &BenchOptions) -> BenchResult {
    let executor = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    println!("| one hop | items/s | bare channel | ratio |\n|---|---|---|---|");
    for (bytes, batch) in [(100, 1), (100, 64), (1 << 20, 1), (1 << 20, 64)] {
        let load = Workload { bytes, batch, pause: Duration::ZERO };
        let [ours, bare] = medians(options, || {
            let flow = executor.block_on(hop(load, options, Qos::Reliable))?;
            Ok([rate(&flow, options), executor.block_on(channel::rate(load, options.duration))?])
        })?;
        println!("| {bytes} B, {batch} at a time | {ours:.0} | {bare:.0} | {:.2} |", ours / bare);
    }
    println!("\n| one hop every 200 µs | p50, µs | p99, µs |\n|---|---|---|");
    let load = Workload { bytes: 100, batch: 1, pause: Duration::from_micros(200) };
    let [p50, p99] = medians(options, || Ok(ages(&executor.block_on(hop(load, options, Qos::Reliable))?)))?;
    println!("| flow | {p50:.0} | {p99:.0} |");
    let [p50, p99] = medians(options, || executor.block_on(channel::ages(load, options.duration)))?;
    println!("| bare channel | {p50:.0} | {p99:.0} |");

    println!("\n| durable link | items/s |\n|---|---|");
    for batch in [1, 64] {
        let load = Workload { bytes: 100, batch, pause: Duration::ZERO };
        let [rate] =
            medians(options, || Ok([rate(&executor.block_on(hop(load, options, Qos::Durable))?, options)]))?;
        println!("| 100 B, {batch} at a time | {rate:.0} |");
    }
    println!("\n| source, stage and sink | items/s |\n|---|---|");
    let [functions] = medians(options, || executor.block_on(chain(options)))?;
    println!("| plain functions of numbers | {functions:.0} |");
    let [p50, p99] = medians(options, || executor.block_on(realtime(options)))?;
    println!(
        "\nrealtime link, a 20 ms consumer after a 1 ms source: items are {p50:.0} µs old (p50), {p99:.0} µs (p99)"
    );
    Ok(())
}

/// Runs a source and a counting stage for the measurement time.
async fn hop(load: Workload, options: &BenchOptions, qos: Qos) -> BenchResult<Vec<NodeStats>> {
    let mut registry = Registry::new();
    nodes::register(&mut registry, load, Duration::ZERO)?;
    run_hop(&registry, options, qos).await
}

async fn run_hop(registry: &Registry, options: &BenchOptions, qos: Qos) -> BenchResult<Vec<NodeStats>> {
    let folder = options.folder.join("kailash-bench-flow");
    let runtime = FlowRuntime::new(Services::default()).in_folder(&folder);
    let flow = runtime.start(&nodes::hop(qos).build(registry)?, &Params::new())?;
    let control = flow.control();
    tokio::time::sleep(options.duration).await;
    let stats = control.stats();
    control.stop();
    flow.wait().await?;
    if folder.exists() {
        std::fs::remove_dir_all(folder)?;
    }
    Ok(stats)
}

#[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
fn rate(stats: &[NodeStats], options: &BenchOptions) -> f64 {
    stats.last().map_or(0, |node| node.taken) as f64 / options.duration.as_secs_f64()
}

fn ages(stats: &[NodeStats]) -> [f64; 2] {
    stats.last().map_or([0.0; 2], |node| node.age.map(|age| age.as_secs_f64() * 1e6))
}

/// Runs three plain functions: a counter, a doubler and a sink that discards.
async fn chain(options: &BenchOptions) -> BenchResult<[f64; 1]> {
    let mut system = System::new("chain", Registry::new());
    let numbers = system.source("numbers", || 0_i64..);
    let double = system.stage("double", |n: i64| Some(2 * n));
    let discard = system.sink("nothing", |_: i64| ());
    system.link(&numbers).to(&double).to(&discard);
    let flow = system.start(Services::default())?;
    let control = flow.control();
    tokio::time::sleep(options.duration).await;
    let stats = control.stats();
    control.stop();
    flow.wait().await?;
    Ok([rate(&stats, options)])
}

async fn realtime(options: &BenchOptions) -> BenchResult<[f64; 2]> {
    let load = Workload { bytes: 100, batch: 1, pause: Duration::from_millis(1) };
    let mut registry = Registry::new();
    nodes::register(&mut registry, load, Duration::from_millis(20))?;
    Ok(ages(&run_hop(&registry, options, Qos::Realtime).await?))
}
