//! Runs the contract checks of the `Lease` trait against a cluster.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use kailash_core::testing::lease::{CHECKS, LeaseFixture};

use super::TestCluster;

#[tokio::test(flavor = "multi_thread")]
async fn cluster_leases_pass_the_lease_checks() {
    let checks = CHECKS.iter().map(|(name, check)| async move {
        let cluster = TestCluster::with_voters(1).await;
        let bench = LeaseFixture {
            lease: Arc::new(cluster.coordinator(0).clone()),
            advance_time: Arc::new(|time| Box::pin(tokio::time::sleep(time))),
            ttl: Duration::from_secs(2),
        };
        check(bench).await;
        *name
    });
    let checked = join_all(checks).await;
    assert_eq!(checked.len(), CHECKS.len());
}
