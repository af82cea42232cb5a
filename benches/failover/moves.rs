//! Moves the counter back and forth, and measures its pause and the duration of each migration.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use crate::{
    arrivals::{Arrival, millis_between, monotonic_ns},
    cluster::{BenchCluster, other_host},
    figures::{percentile, print_heading, print_row},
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
    reported_pause: f64,
    sink_gap: f64,
    quiet_sink_gap: f64,
    total: f64,
    transferred_bytes: u64,
    wire_bytes: u64,
}

pub(crate) async fn measure(cluster: &mut BenchCluster, kind: MoveKind, rounds: usize) -> Result<()> {
    let has_standby = kind == MoveKind::ToStandby;
    let mut owner = 1;
    cluster.deploy(owner, has_standby).await?;
    let mut samples = Vec::new();
    let mut round_trips = Vec::new();
    let mut copies = Vec::new();
    for _ in 0..rounds {
        owner = other_host(owner);
        let sample = move_once(cluster, owner, kind != MoveKind::Uncompressed).await?;
        cluster.wait_for_copies(owner, has_standby).await?;
        round_trips.extend(synced_round_trips(cluster.folder(), 10)?);
        if !has_standby {
            ensure!(
                sample.transferred_bytes >= 100_000_000,
                "only {} bytes were sent",
                sample.transferred_bytes
            );
            copies.push(hashed_copy(cluster.folder(), sample.transferred_bytes.try_into()?)?);
        }
        samples.push(sample);
    }

    print_heading(match kind {
        MoveKind::Compressed => "Moves to a host without a copy, with compression",
        MoveKind::Uncompressed => "Moves to a host without a copy, without compression",
        MoveKind::ToStandby => "Moves to the standby",
    });
    let column = |field: fn(&MoveSample) -> f64| samples.iter().map(field).collect::<Vec<_>>();
    print_row(
        "pause in the node, last item on source to first on target, ms",
        &column(|sample| sample.pause),
    );
    print_row("pause that the API reports, ms", &column(|sample| sample.reported_pause));
    print_row("  floor: one fdatasync and a loopback round trip, ms", &round_trips);
    print_row("longest gap at the sink during the move, ms", &column(|sample| sample.sink_gap));
    print_row(
        &format!("  floor: longest gap in {QUIET_TIME:?} without a move, ms"),
        &column(|sample| sample.quiet_sink_gap),
    );
    print_row("transferred, MB", &column(|sample| sample.transferred_bytes as f64 / 1e6));
    print_row("on the wire, MB", &column(|sample| sample.wire_bytes as f64 / 1e6));
    let totals = column(|sample| sample.total);
    print_row("total, from the request to `completed`, ms", &totals);
    if !has_standby {
        print_row("  floor: TCP copy of as many bytes with BLAKE3 and a sync, ms", &copies);
        println!(
            "  the median move takes {:.2} times the median copy",
            percentile(&totals, 0.5) / percentile(&copies, 0.5)
        );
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
        reported_pause: migration["moved"][0]["pause_ms"].as_f64().context("the migration has no pause")?,
        sink_gap: longest_gap(&arrivals),
        quiet_sink_gap: longest_gap(&quiet),
        total,
        transferred_bytes: migration["transferred_bytes"].as_u64().context("no `transferred_bytes`")?,
        wire_bytes: migration["wire_bytes"].as_u64().context("no `wire_bytes`")?,
    })
}

fn longest_gap(arrivals: &[Arrival]) -> f64 {
    arrivals.windows(2).map(|pair| millis_between(pair[0].arrived_ns, pair[1].arrived_ns)).fold(0.0, f64::max)
}
