//! Wall clocks that jump and drift (C5): leases use the monotonic clock of the leader.

use std::{
    fs::{self, File, FileTimes},
    path::Path,
    time::Duration,
};

use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::harness::{Launcher, TestCluster};
use crate::http_client;

/// The library that fakes the time, from the Debian package libfaketime.
const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1";
/// The duration of a lease.
const TTL: Duration = Duration::from_secs(4);

pub(super) fn with_fake_clock(file: &Path) -> Launcher {
    assert!(Path::new(FAKETIME).exists(), "install the package libfaketime");
    let env = [
        ("LD_PRELOAD", FAKETIME),
        ("FAKETIME_TIMESTAMP_FILE", file.to_str().unwrap()),
        ("FAKETIME_NO_CACHE", "1"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ("DONT_FAKE_MONOTONIC", "1"),
    ];
    Launcher { wrapper: Vec::new(), env: env.map(|(name, value)| (name.into(), value.into())).into() }
}

/// Sets a fake clock to an offset such as `+1h`, or to a time such as `@1970-01-01 00:05:00`.
///
/// A host reads the file at any moment, and must never find it empty, so a new file replaces it in one step.
pub(super) fn set_clock(file: &Path, time: &str) {
    let next = file.with_extension("next");
    fs::write(&next, format!("{time}\n")).unwrap();

    // A read would update the file's access time, and the kernel would count that as a write of the host.
    // It leaves the access time alone if that is later than the file's last change.
    let accessed = next.metadata().unwrap().modified().unwrap() + Duration::from_secs(3600);
    File::open(&next).unwrap().set_times(FileTimes::new().set_accessed(accessed)).unwrap();

    fs::rename(next, file).unwrap();
}

/// Returns the wall clock of the host in seconds since 1970, read from the start time of a run.
pub(super) async fn wall_clock(url: &str, http: &reqwest::Client) -> i64 {
    let put = http.put(format!("{url}/cluster/map/time")).json(&json!({ "value": 0, "ttl_s": 60 }));
    put.send().await.unwrap().error_for_status().unwrap();
    let run = json!({ "workflow": { "nodes": { "n": { "type": "Expression", "config": { "expression": "1" } } } } });
    let response: Json =
        http.post(format!("{url}/execute")).json(&run).send().await.unwrap().json().await.unwrap();
    let started_at: jiff::Timestamp =
        response["began"].as_str().unwrap_or_else(|| panic!("{response}")).parse().unwrap();
    started_at.as_second()
}

#[tokio::test(flavor = "multi_thread")]
async fn clock_jumps_and_drift_neither_expire_a_lease_early_nor_grant_it_twice() {
    let clocks = tempfile::tempdir().unwrap();
    let file = |index: usize| clocks.path().join(format!("clock-{index}"));
    for index in 0..3 {
        set_clock(&file(index), "+0");
    }
    let mut cluster = TestCluster::with(3, |index| with_fake_clock(&file(index)), &[]).await;
    let http = http_client::new();
    for (name, skew) in [("an hour ahead", "+1h"), ("an hour behind", "-1h"), ("5 % fast", "+0 x1.05")] {
        let leader = cluster.leader().await;
        let url = cluster.hosts[leader].url.clone();
        let other = cluster.hosts[(leader + 1) % 3].url.clone();
        let lease = |url: &str| format!("{url}/cluster/leases/clock");
        let acquire = |url: &str, holder: &str| {
            http.post(lease(url)).json(&json!({ "holder": holder, "ttl_s": TTL.as_secs_f64() })).send()
        };
        let granted: Json =
            acquire(&url, "a").await.unwrap().error_for_status().unwrap().json().await.unwrap();
        let started = Instant::now();
        let before = wall_clock(&url, &http).await;
        set_clock(&file(leader), skew);
        let jumped = wall_clock(&url, &http).await - before;
        println!("{name}: the leader's clock moved by {jumped} s");
        assert!(skew.contains('x') || jumped.abs() > 3000, "the clock really jumped: {jumped} s");
        // No other holder may acquire the lease before its TTL has passed in real time.
        while started.elapsed() < TTL - Duration::from_millis(500) {
            let elapsed = started.elapsed();
            let response = acquire(&other, "b").await.unwrap();
            assert_eq!(response.status(), 409, "{name}: granted twice after {elapsed:?}");
            sleep(Duration::from_millis(100)).await;
        }
        let regranted: Json = loop {
            let response = acquire(&other, "b").await.unwrap();
            if response.status() == 200 {
                break response.json().await.unwrap();
            }
            assert!(started.elapsed() < 5 * TTL, "{name}: the lease expires");
            sleep(Duration::from_millis(50)).await;
        };
        println!("{name}: granted again after {:?} of {TTL:?}", started.elapsed());
        assert!(regranted["token"].as_u64() > granted["token"].as_u64());
        let release = http.delete(format!("{}?token={}", lease(&other), regranted["token"]));
        release.send().await.unwrap().error_for_status().unwrap();
        set_clock(&file(leader), "+0");
    }
    cluster.converged_entries().await;
}
