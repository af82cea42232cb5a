//! Draining a full outbox into the hub, beside publishing the same records to NATS JetStream.
//!
//! The device reads its records from its log and compresses them, and the hub indexes them in SQLite. The publisher
//! has them in memory, and pipelines one publish for each. Both servers deduplicate by id.

use std::time::{Duration, Instant};

use anyhow::Result;
use kailash_benches::report;
use serde_json::json;

use crate::{
    counters::cpu_seconds,
    nats::{self, NatsServer},
    process::{connect, expect_results, start_device, start_hub, uplink_settings},
    workload::{FILL_CONCURRENCY, cache_pipeline, execute_all, max_running, result_record},
};

const RESULTS: usize = 50_000;

/// A round of the peer ends after this time, because it syncs each message separately.
const PEER_ROUND_LIMIT: Duration = Duration::from_secs(3);

struct DrainRound {
    results_per_second: f64,
    /// The CPU time of the server for each result.
    cpu_us: f64,
}

impl DrainRound {
    fn new(results: usize, elapsed: Duration, cpu_seconds: f64) -> Self {
        let results = results as f64;
        Self { results_per_second: results / elapsed.as_secs_f64(), cpu_us: cpu_seconds * 1e6 / results }
    }

    fn report(&self, row: &str) {
        report(row, &[("results/s", self.results_per_second), ("CPU µs of the server", self.cpu_us)]);
    }
}

pub(crate) async fn measure() -> Result<()> {
    let message = |number| {
        let record = result_record(number)?;
        anyhow::Ok((record.id.to_string(), record.encode()?))
    };
    let messages: Vec<_> = (0..RESULTS).map(message).collect::<Result<_>>()?;
    for (syncs, durability) in [(true, "synced"), (false, "not synced")] {
        drain_to_hub(syncs).await?.report(&format!("a hub, {durability}"));
        match nats::version(syncs) {
            Ok(version) => publish_to_peer(syncs, &messages)?
                .report(&format!("NATS JetStream, {durability} ({version})")),
            Err(reason) => {
                eprintln!("{reason}");
                println!("NATS JetStream, {durability}\tskipped");
            }
        }
    }
    Ok(())
}

async fn drain_to_hub(syncs: bool) -> Result<DrainRound> {
    let root = tempfile::tempdir()?;
    let hub = start_hub(root.path(), syncs).await?;
    let mut settings = uplink_settings(&hub).await?;
    settings.push(max_running(FILL_CONCURRENCY));
    let device = start_device(root.path(), &settings).await?;
    cache_pipeline(&device).await?;
    execute_all(&device, 0..RESULTS, FILL_CONCURRENCY).await?;
    expect_results(&hub, 0).await?;

    let mut connection = connect(&device).await?;
    let cpu_before = cpu_seconds(hub.pid())?;
    let started = Instant::now();
    connection.post("/sync", &json!({})).await?;
    let round = DrainRound::new(RESULTS, started.elapsed(), cpu_seconds(hub.pid())? - cpu_before);
    expect_results(&hub, RESULTS).await?;
    Ok(round)
}

fn publish_to_peer(syncs: bool, messages: &[(String, Vec<u8>)]) -> Result<DrainRound> {
    let server = NatsServer::start(syncs)?;
    let mut publisher = server.publisher()?;
    let cpu_before = cpu_seconds(server.pid())?;
    let (acknowledged, elapsed) = publisher.publish(messages, PEER_ROUND_LIMIT)?;
    Ok(DrainRound::new(acknowledged, elapsed, cpu_seconds(server.pid())? - cpu_before))
}
