//! Benchmarks links over Redis between two processes against plain Redis commands.
//!
//! ```text
//! sender process: source ═══ Redis ═══> stage: this process       baseline: the same without a flow
//! ```

mod raw;

use std::{path::Path, time::Duration};

use kailash_core::workflow::Qos;
use kailash_runtime::RedisSockets;
use tokio::runtime::Runtime;

use super::{
    BenchOptions, BenchResult, Workload,
    arrival_stats::ArrivalStats,
    floor,
    hop::{CAMERA, HopConfig},
    medians,
    process::RedisProcess,
    sender::SenderProcess,
};

/// A durable link: items are on disk before they are sent, and stay there until they are processed.
const DURABLE_HOP: HopConfig =
    HopConfig { load: Workload { bytes: 100, batch: 64, pause: Duration::ZERO }, qos: Qos::Durable };

/// The number of items in the baseline of bare Redis cycles.
const BASELINE_ITEMS: usize = 100_000;

/// The kinds of payload, as passed to the sender process.
const PICTURES: &str = "pictures";
const RAW: &str = "raw";
const ITEMS: &str = "items";

/// Returns the link configuration for `payload`.
fn hop(payload: &str) -> HopConfig {
    if payload == ITEMS { DURABLE_HOP } else { CAMERA }
}

/// Runs the benchmark and prints the results.
pub(super) fn measure(options: &BenchOptions) -> BenchResult {
    let redis = RedisProcess::start()?;
    println!("\n| one hop over Redis | p50, µs | p99, µs | raw p50 | raw p99 |\n|---|---|---|---|---|");
    let [p50, p99, raw_p50, raw_p99] = medians(options, || {
        let [ours, raw] = [receive(PICTURES, &redis, options)?.ages, receive(RAW, &redis, options)?.ages];
        Ok([ours[0], ours[1], raw[0], raw[1]])
    })?;
    println!("| {CAMERA} | {p50:.0} | {p99:.0} | {raw_p50:.0} | {raw_p99:.0} |");
    println!("\ntarget: a p50 of 1000 µs");

    println!("\n| durable link over Redis | items/s | bare cycle | ratio |\n|---|---|---|---|");
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let [ours, bare] = medians(options, || {
        let ours = receive(ITEMS, &redis, options)?.rate;
        // The baseline passes each item through two cycles.
        let (bare, _) = executor.block_on(floor::measure(&redis, BASELINE_ITEMS, DURABLE_HOP.load.batch))?;
        Ok([ours, 2.0 * bare])
    })?;
    println!("| {DURABLE_HOP} | {ours:.0} | {bare:.0} | {:.2} |", ours / bare);
    Ok(())
}

/// Receives from a sender process for the measurement time.
fn receive(payload: &str, redis: &RedisProcess, options: &BenchOptions) -> BenchResult<ArrivalStats> {
    let url = redis.url();
    let folder = tempfile::tempdir_in(&options.folder)?;
    let sender = SenderProcess::spawn(&["redis", payload, &url], folder.path())?;
    let hop = hop(payload);
    let time = hop.load.measurement_time(options);
    if payload == RAW {
        return raw::receive(hop.load, &url, sender, time);
    }
    Runtime::new()?.block_on(async {
        let sockets = RedisSockets::connect(&url, None, &sender.address).await?;
        hop.receive(sender, sockets, folder.path(), time).await
    })
}

/// Runs the sender process until it is terminated.
pub(super) fn send(payload: &str, url: &str, folder: &str) -> BenchResult {
    // A unique name for each process, so that it finds no keys of an earlier one.
    let name = format!("bench-{}", std::process::id());
    println!("{name}");
    let hop = hop(payload);
    if payload == RAW {
        return raw::send(hop.load, url, &name);
    }
    Runtime::new()?.block_on(async {
        let sockets = RedisSockets::connect(url, None, &name).await?;
        let transport = sockets.listen("from").accept().await?;
        hop.send(transport, Path::new(folder)).await
    })
}
