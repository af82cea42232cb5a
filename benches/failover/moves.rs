//! Moves the counter back and forth, and measures its pause and the duration of each migration.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kailash_benches::{percentile, report};
use tokio::time::sleep;

use crate::{
    arrivals::{Arrival, millis_between, monotonic_ns},
    cluster::{BenchCluster, other_host},
    floors::{hashed_copy, synced_round_trips},
};

/// How long the flow runs undisturbed before each move, to measure its usual gaps.
const QUIET_TIME: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum MoveKind {
    Compressed,
    Uncompressed,
    ToStandby,
}

/// The measurements of one move. Times are in milliseconds.
struct MoveSample {
    pause: f64,
    sink_gap: f64,
    quiet_sink_gap: f64,
    total: f64,
    transferred_bytes: u64,
}

pub(crate) async fn measure(cluster: &mut BenchCluster, kind: MoveKind, rounds: usize) -> Result<()> {
    let has_standby = kind == MoveKind::ToStandby;
    let mut owner = 1;
    cluster.deploy(owner, has_standby).await?;
    let column = match kind {
        MoveKind::Compressed => "to a host without a copy",
        MoveKind::Uncompressed => "without compression",
        MoveKind::ToStandby => "to the standby",
    };
    let cell = |row: &str, millis| report(row, &[(column, millis)]);
    for _ in 0..rounds {
        owner = other_host(owner);
        let sample = move_once(cluster, owner, kind != MoveKind::Uncompressed).await?;
        cluster.wait_for_copies(owner, has_standby).await?;
        // The deletion of the old copy would slow the floors.
        rustix::fs::sync();
        sleep(QUIET_TIME).await;
        cell("pause between the items on source and target", sample.pause);
        cell("floor: a sync and a round trip", percentile(&synced_round_trips(cluster.folder(), 10)?, 0.5));
        cell("longest gap at the consumer", sample.sink_gap);
        cell(&format!("floor: the longest in {QUIET_TIME:?} without a move"), sample.quiet_sink_gap);
        cell("whole migration", sample.total);
        if !has_standby {
            let bytes = sample.transferred_bytes;
            ensure!(bytes >= 100_000_000, "only {bytes} bytes were sent");
            let copy = hashed_copy(cluster.folder(), bytes.try_into()?)?;
            cell("floor: its bytes over TCP, with BLAKE3 and a sync", copy);
        }
    }
    Ok(())
}

async fn move_once(cluster: &mut BenchCluster, target: usize, compresses: bool) -> Result<MoveSample> {
    cluster.arrivals.until_steady().await?;
    sleep(QUIET_TIME).await;
    let (quiet, last_quiet) = cluster.arrivals.until_steady().await?;

    let started_ns = monotonic_ns();
    let migration = cluster.migrate(target, compresses).await?;
    let total = millis_between(started_ns, monotonic_ns());
    let mut arrivals = vec![last_quiet];
    arrivals.extend(cluster.arrivals.until_steady().await?.0);

    let changes: Vec<_> = arrivals.windows(2).filter(|pair| pair[0].pid != pair[1].pid).collect();
    let pid = u64::from(cluster.pid(target)?);
    ensure!(
        changes.len() == 1 && changes[0][1].pid == pid,
        "the counter did not move exactly once: {changes:?}"
    );
    Ok(MoveSample {
        pause: millis_between(changes[0][0].last_counted_ns, changes[0][1].first_counted_ns),
        sink_gap: longest_gap(&arrivals),
        quiet_sink_gap: longest_gap(&quiet),
        total,
        transferred_bytes: migration["transferred_bytes"].as_u64().context("no `transferred_bytes`")?,
    })
}

fn longest_gap(arrivals: &[Arrival]) -> f64 {
    arrivals.windows(2).map(|pair| millis_between(pair[0].arrived_ns, pair[1].arrived_ns)).fold(0.0, f64::max)
}
