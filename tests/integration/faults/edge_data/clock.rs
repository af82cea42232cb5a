//! A host whose wall clock is a year ahead.

use jiff::Timestamp;
use serde_json::{Value as Json, json};

use super::scenario::{DataScenario, HOSTS, entry_path, versions};
use crate::{
    faults::{
        clocks::{set_clock, wall_clock, with_fake_clock},
        harness::{Launcher, TestCluster},
    },
    http_client,
};

const AHEAD: usize = 2;

const DAY_SECONDS: i64 = 24 * 3600;

#[tokio::test(flavor = "multi_thread")]
async fn host_whose_clock_is_a_year_ahead_does_not_win() {
    let folder = tempfile::tempdir().unwrap();
    let clock = folder.path().join("clock");
    set_clock(&clock, "+0");
    let launcher = |index| if index == AHEAD { with_fake_clock(&clock) } else { Launcher::default() };
    let mut scenario = DataScenario::new(TestCluster::with(3, launcher, &[]).await).await;
    scenario.define("products", json!({})).await;
    let http = http_client::new();
    let now = wall_clock(&scenario.cluster.hosts[0].url, &http).await;
    let days_ahead = |entry: Json| {
        let timestamp: Timestamp = entry["timestamp"].as_str().unwrap().parse().unwrap();
        (timestamp.as_second() - now) / DAY_SECONDS
    };

    // In contact with the others, the host dates its writes by the time of the cluster.
    set_clock(&clock, "+365d");
    let jump = wall_clock(&scenario.cluster.hosts[AHEAD].url, &http).await - now;
    assert!(jump / DAY_SECONDS >= 364, "the clock really jumped: {jump} s");
    scenario.put(AHEAD, "products/bolt", json!("connected")).await;
    assert_eq!(days_ahead(scenario.read(AHEAD, "products/bolt").await), 0);
    scenario.converge(&["products"]).await;

    // After a restart without them, it has only its own clock.
    scenario.isolate(AHEAD);
    scenario.restart(AHEAD).await;
    for entry in ["products/bolt", "products/nail"] {
        scenario.put(AHEAD, entry, json!("future")).await;
        assert!(days_ahead(scenario.read(AHEAD, entry).await) >= 364, "{entry} is dated a year ahead");
    }
    scenario.put(0, "products/bolt", json!("present")).await;

    scenario.heal().await;
    let is_settled = |entry: &Json| entry["has_conflict"] == true && entry["value"] == "present";
    for host in HOSTS {
        let entry = scenario.wait_for(host, &entry_path("products/bolt"), is_settled).await;
        assert_eq!(versions(&entry["conflict"]), json!([["edge-1", "present"], ["edge-3", "future"]]));
        for version in entry["conflict"]["versions"].as_array().unwrap() {
            assert_eq!(version["is_clock_ahead"], version["host"] == "edge-3", "{version}");
        }
    }
    scenario.converge(&["products"]).await;

    // An entry from the future can be replaced today, and has not moved the clock of the host that does so.
    assert_eq!(scenario.read(1, "products/nail").await["value"], "future");
    scenario.put(1, "products/nail", json!("present")).await;
    scenario.converge(&["products"]).await;
    for host in HOSTS {
        assert_eq!(scenario.read(host, "products/bolt").await["value"], "present");
        let entry = scenario.read(host, "products/nail").await;
        assert_eq!((&entry["value"], &entry["has_conflict"]), (&json!("present"), &json!(false)));
        assert_eq!(days_ahead(entry), 0);
    }
}
