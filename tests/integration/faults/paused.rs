//! A leader that is paused and resumed, and does not notice that time has passed (C4).

use std::time::Duration;

use kailash_test_support::wait::Wait;
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::{
    harness::{TestCluster, Workload},
    rounds,
};
use crate::http_client;

/// The duration of a lease.
const TTL_S: f64 = 1.0;

/// A resource that a lease guards. It rejects a token that is lower than the highest one it has seen.
#[derive(Default)]
struct FencedResource {
    highest_token: u64,
    writes: u32,
}

impl FencedResource {
    fn write(&mut self, token: u64) -> bool {
        let is_new = token >= self.highest_token;
        if is_new {
            self.highest_token = token;
            self.writes += 1;
        }
        is_new
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_leader_serves_no_stale_data_and_its_leases_are_fenced() {
    let mut cluster = TestCluster::new(3).await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    let http = http_client::with_timeout(super::harness::REQUEST_TIMEOUT);
    let acquire = |url: String, holder: &'static str| {
        let request = http.post(format!("{url}/cluster/leases/press"));
        let request = request.json(&json!({ "holder": holder, "ttl_s": TTL_S }));
        async move { request.send().await.unwrap().json::<Json>().await.unwrap() }
    };
    for _ in 0..rounds(2) {
        clients.wait_for_responses(100).await;
        let mut resource = FencedResource::default();
        let leader = cluster.leader().await;
        let leader_url = cluster.hosts[leader].url.clone();
        let other_url = cluster.hosts[(leader + 1) % 3].url.clone();
        let first = acquire(leader_url.clone(), "old").await;
        let old = first["token"].as_u64().unwrap_or_else(|| panic!("{first}"));
        assert!(resource.write(old));
        cluster.hosts[leader].pause();
        let paused = Instant::now();
        // A new leader restarts the TTL of the lease, lets it expire, and grants it again.
        let probe = async || acquire(other_url.clone(), "new").await;
        let granted =
            Wait::new("a new holder").every_ms(50).value(probe, |lease| lease["token"].is_u64()).await;
        let new = granted["token"].as_u64().unwrap();
        assert!(paused.elapsed().as_secs_f64() > TTL_S, "the lease does not expire early");
        assert!(new > old && resource.write(new));
        while paused.elapsed().as_secs_f64() < 2.0 * TTL_S {
            sleep(Duration::from_millis(50)).await;
        }
        cluster.hosts[leader].resume();
        println!("paused for {:?}", paused.elapsed());
        assert!(!resource.write(old), "the resource rejects the former holder");
        let fenced = http.put(format!("{leader_url}/cluster/map/fenced"));
        let fenced = fenced.json(&json!({ "value": 1, "fence": { "lease": "press", "token": old } }));
        let fenced = fenced.send().await.unwrap();
        assert_eq!(fenced.status(), 409, "the map rejects the former holder");
        let response: Json = http
            .get(format!("{leader_url}/cluster/leases/press"))
            .send()
            .await
            .unwrap()
            .json()
            .await
            .unwrap();
        assert!(response["holder"] != "old", "{response}");
        cluster.converge().await;
        // The next round acquires the lease again.
        let release = http.delete(format!("{other_url}/cluster/leases/press?token={new}"));
        release.send().await.unwrap().error_for_status().unwrap();
    }
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}
