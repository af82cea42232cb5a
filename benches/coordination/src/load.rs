//! Closed-loop load: each client sends its next put when the previous one completes.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::{
    BenchResult,
    cluster::{Client, Cluster, MEMBERS},
    figures::percentile,
    row::{Keys, Row, value},
};

/// Warm-up time before the measurement starts.
const WARMUP: Duration = Duration::from_millis(500);

/// The measurements of one row.
pub(crate) struct Load {
    /// Puts per second.
    pub(crate) rate: f64,
    /// Put latency in ms.
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    /// CPU time of all members per put, in µs.
    pub(crate) cpu: f64,
}

/// Runs the load of `row` against `cluster` for `time`.
pub(crate) async fn put(cluster: &Cluster, row: &Row, time: Duration) -> BenchResult<Load> {
    let leader = cluster.ready().await?;
    let mut clients = Vec::new();
    for number in 0..row.clients {
        let member = if row.spread { number % MEMBERS } else { leader };
        clients.push(cluster.client(member).await?);
    }
    let from = Instant::now() + WARMUP;
    let until = from + time;
    let clients = clients.into_iter().enumerate();
    let clients: Vec<_> =
        clients.map(|(number, client)| tokio::spawn(run_client(client, Keys::of(number), from, until))).collect();
    sleep_until(from).await;
    let before = cluster.cpu()?;
    sleep_until(until).await;
    let cpu = cluster.cpu()? - before;
    let mut times = Vec::new();
    for client in clients {
        times.append(&mut client.await??);
    }
    if cluster.ready().await? != leader {
        return Err("the leader changed during the measurement, so the row is invalid".into());
    }
    times.sort_by(f64::total_cmp);
    let count = times.len() as f64;
    let p50 = percentile(&times, 0.5);
    let p99 = percentile(&times, 0.99);
    Ok(Load { rate: count / time.as_secs_f64(), p50, p99, cpu: cpu.as_secs_f64() * 1e6 / count })
}

/// Returns the latencies in ms of one client's puts that completed between `from` and `until`.
async fn run_client(mut client: Client, keys: Keys, from: Instant, until: Instant) -> BenchResult<Vec<f64>> {
    let mut times = Vec::new();
    for (number, key) in (0..).zip(keys) {
        let value = value(number);
        let started = Instant::now();
        client.put(&key, &value).await?;
        let ended = Instant::now();
        if ended > until {
            break;
        }
        if ended > from {
            times.push((ended - started).as_secs_f64() * 1e3);
        }
    }
    Ok(times)
}
