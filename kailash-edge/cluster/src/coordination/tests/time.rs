//! Tests of the cluster time between members connected over loopback.

use std::time::Duration;

use kailash_core::exec::{Clock, SystemClock};

use super::TestCluster;

#[tokio::test(flavor = "multi_thread")]
async fn every_member_learns_the_cluster_time() {
    let cluster = TestCluster::with_voters(3).await;
    for at in 0..3 {
        let synchronized = async {
            loop {
                match cluster.coordinator(at).time() {
                    Some(time) => return time,
                    None => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        let time = tokio::time::timeout(Duration::from_secs(30), synchronized).await.unwrap();
        let now = SystemClock::default().now().unix_millis();
        for time in [time.wall, time.steady] {
            assert!((time.unix_millis() - now).abs() < 5000, "member {at}: {time}");
        }
    }
}
