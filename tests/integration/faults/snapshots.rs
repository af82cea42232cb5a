//! A follower that lags behind the purged log installs a snapshot, even if the transfer is interrupted (C11).

use std::time::Duration;

use futures_util::{StreamExt, stream};
use kailash_test_support::wait::wait_until;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::harness::{LinkFault, TestCluster};
use crate::http_client;

/// Limit on the time for a follower to catch up. The target is 30 s.
const MAX_CATCH_UP_TIME: Duration = Duration::from_secs(3 * 30);
const VALUE_BYTES: usize = 4000;
const BATCH_ENTRIES: usize = 100;
/// Limit on the entries of a round: many times what a log retains.
const MAX_ENTRIES: usize = 20_000;

/// Writes until the `connected` hosts have purged some of these entries, so that only a snapshot can deliver them. The
/// number that this takes depends on when the snapshots start. Returns that number.
async fn outgrow_logs(cluster: &TestCluster, connected: [usize; 2], round: u32) -> usize {
    let http = http_client::new();
    let url = &cluster.hosts[connected[0]].url;
    let body = json!({ "value": format!("{round}-{}", "x".repeat(VALUE_BYTES)) });
    for written in (BATCH_ENTRIES..MAX_ENTRIES).step_by(BATCH_ENTRIES) {
        let puts = stream::iter(written - BATCH_ENTRIES..written).map(|n| {
            let put = http.put(format!("{url}/cluster/map/e{n}")).json(&body);
            async move { put.send().await.unwrap().error_for_status().map(drop).unwrap() }
        });
        puts.buffer_unordered(16).collect::<()>().await;
        let mut longest_log = 0;
        for index in connected {
            let status = cluster.hosts[index].status().await.unwrap();
            longest_log = longest_log.max(status["log_bytes"].as_u64().unwrap());
        }
        if longest_log < (written * VALUE_BYTES) as u64 {
            return written;
        }
    }
    panic!("the logs still hold {MAX_ENTRIES} entries");
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_follower_installs_a_snapshot_after_interrupted_transfers() {
    let mut cluster = TestCluster::new(3).await;
    let mut entries = 0;
    for (round, kill) in [(0, false), (1, true)] {
        let leader = cluster.leader().await;
        let lagging = (leader + 1) % 3;
        let other = (leader + 2) % 3;
        let cut: Vec<_> =
            [leader, other].into_iter().flat_map(|index| [(index, lagging), (lagging, index)]).collect();
        cluster.links.set(LinkFault::CUT, cut.clone());
        let before = cluster.hosts[lagging].status().await.unwrap()["last_log"].as_u64().unwrap();
        entries = entries.max(outgrow_logs(&cluster, [leader, other], round).await);
        let has_newer_snapshot =
            |status: &serde_json::Value| status["snapshot"]["last"].as_u64() > Some(before + 200);
        let (status, _) = cluster.hosts[leader].wait_for_status("a snapshot", has_newer_snapshot).await;
        // Interrupt the snapshot transfer twice.
        for attempt in 0..2 {
            let slow = LinkFault { delay: Duration::from_millis(30), ..LinkFault::default() };
            cluster.links.set(slow, cut.clone());
            wait_until("the leader sends data again", || cluster.links.affected_bytes() >= 300_000).await;
            cluster.links.set(LinkFault::CUT, cut.clone());
            if kill && attempt == 0 {
                cluster.hosts[lagging].kill().await;
                cluster.start(lagging);
            }
            sleep(Duration::from_millis(500)).await;
            println!("transfer interrupted, {} bytes affected", cluster.links.heal());
            cluster.links.set(LinkFault::CUT, cut.clone());
        }
        let started = Instant::now();
        cluster.links.heal();
        cluster.converge().await;
        let elapsed = started.elapsed();
        let follower_status = cluster.hosts[lagging].status().await.unwrap();
        println!(
            "the leader's snapshot ends at {}, the follower was at {before}; its snapshot ends at {} and it caught up in {elapsed:?}",
            status["snapshot"]["last"], follower_status["snapshot"]["last"]
        );
        assert!(has_newer_snapshot(&follower_status), "the follower installed a snapshot: {follower_status}");
        assert!(elapsed <= MAX_CATCH_UP_TIME);
        assert_eq!(cluster.converged_entries().await.len(), entries);
    }
}
