//! Kills the host of the counter, and measures each step of the failover.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kailash_benches::{percentile, report};

use crate::{
    arrivals::{millis_between, monotonic_ns},
    cluster::{BenchCluster, GATEWAY, host_name, other_host, wait_until},
    floors::synced_round_trips,
};

/// The interval at which the standby is asked. Detection and promotion are late by up to this and one request.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The times from a kill to each step, in milliseconds.
struct FailoverSample {
    was_leader: bool,
    detection: f64,
    promotion: f64,
    first_item: f64,
}

pub(crate) async fn measure(cluster: &mut BenchCluster, rounds: usize) -> Result<()> {
    let mut owner = 1;
    let mut samples = Vec::new();
    let mut round_trips = Vec::new();
    cluster.deploy(owner, true).await?;
    for round in 0..rounds {
        let kills_leader = round % 2 == 1;
        let leader =
            cluster.elect(|leader| if kills_leader { leader != GATEWAY } else { leader != owner }).await?;
        if kills_leader && leader != owner {
            cluster.migrate(leader, true).await?;
            owner = leader;
        }
        cluster.wait_for_copies(owner, true).await?;
        round_trips.extend(synced_round_trips(cluster.folder(), 20)?);
        samples.push(fail_over(cluster, owner).await?);
        cluster.start_host(owner)?;
        owner = other_host(owner);
        cluster.wait_for_members().await?;
        cluster.wait_for_copies(owner, true).await?;
    }

    for (title, was_leader) in [("a follower", false), ("the leader", true)] {
        let samples: Vec<_> = samples.iter().filter(|sample| sample.was_leader == was_leader).collect();
        if samples.is_empty() {
            continue;
        }
        for sample in samples {
            report(
                title,
                &[
                    ("kill to expiry, ms", sample.detection),
                    ("expiry to promotion", sample.promotion - sample.detection),
                    ("expiry to the first item", sample.first_item - sample.detection),
                    ("total", sample.first_item),
                ],
            );
        }
    }
    report("floor: a sync and a round trip", &[("expiry to promotion", percentile(&round_trips, 0.5))]);
    Ok(())
}

async fn fail_over(cluster: &mut BenchCluster, owner: usize) -> Result<FailoverSample> {
    let standby = other_host(owner);
    cluster.arrivals.until_steady().await?;
    let was_leader = cluster.elect(|_| true).await? == owner;
    ensure!(has_lease(cluster, standby, owner).await?, "the owner has no lease before the kill");

    let killed_ns = monotonic_ns();
    cluster.kill(owner);
    wait_until("the lease is gone", POLL_INTERVAL, async || Ok(!has_lease(cluster, standby, owner).await?))
        .await?;
    let detection = millis_between(killed_ns, monotonic_ns());
    let is_promoted = async || Ok(cluster.counter(standby).await?["host"] == host_name(standby));
    wait_until("the standby owns the counter", POLL_INTERVAL, is_promoted).await?;
    let promotion = millis_between(killed_ns, monotonic_ns());

    let pid = u64::from(cluster.pid(standby)?);
    let (arrivals, _) = cluster.arrivals.until_steady().await?;
    let first =
        arrivals.iter().find(|arrival| arrival.pid == pid).context("the standby has counted no item")?;
    Ok(FailoverSample {
        was_leader,
        detection,
        promotion,
        first_item: millis_between(killed_ns, first.arrived_ns),
    })
}

/// Returns whether `holder` has its lease in the local state of `observer`, which answers during an election too.
async fn has_lease(cluster: &BenchCluster, observer: usize, holder: usize) -> Result<bool> {
    let path = format!("/cluster/leases?stale_ok=true&prefix=lifecycle/desired/lease/{}", host_name(holder));
    let response = cluster.get(observer, &path).await?;
    Ok(!response["leases"].as_array().context("the response has no leases")?.is_empty())
}
