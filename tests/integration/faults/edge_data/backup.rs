//! A host whose whole data folder is replaced with an older copy, and that takes writes before it reconnects.

use std::{fs, process::Command};

use serde_json::{Value as Json, json};

use super::scenario::{DataScenario, HOSTS, random_text, versions};
use crate::faults::harness::TestCluster;

const RESTORED: usize = 2;

const COLLECTIONS: [&str; 3] = ["stock", "products", "tags"];

/// Returns the values of all collections on one host.
async fn contents(scenario: &DataScenario, host: usize) -> Json {
    let mut contents = json!({});
    for name in COLLECTIONS {
        contents[name] = scenario.values(host, name, "eventual").await;
    }
    contents
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_replica_loses_nothing_counts_nothing_twice_and_revives_nothing() {
    let mut scenario = DataScenario::new(TestCluster::new(3).await).await;
    for (name, merge) in COLLECTIONS.into_iter().zip(["counter", "last_write", "set"]) {
        scenario.define(name, json!({ "merge": merge })).await;
    }
    scenario.define("invoices", json!({ "strong": true })).await;
    // Each addition is another power of ten, so the sum shows which one is missing or doubled.
    scenario.patch(RESTORED, "stock/bolt", json!({ "add": 1 })).await;
    scenario.patch(RESTORED, "stock/rivet", json!({ "add": 5 })).await;
    scenario.patch(RESTORED, "tags/bolt", json!({ "insert": ["metric", "sale"] })).await;
    for key in ["bolt", "nail", "rivet"] {
        scenario.put(RESTORED, &format!("products/{key}"), json!("yesterday")).await;
    }
    scenario.converge(&COLLECTIONS).await;
    let yesterday = contents(&scenario, RESTORED).await;

    scenario.cluster.hosts[RESTORED].terminate().await;
    let data = scenario.cluster.hosts[RESTORED].data.clone();
    let backup = data.with_extension("backup");
    assert!(Command::new("cp").arg("-a").args([&data, &backup]).status().unwrap().success());
    scenario.start(RESTORED).await;
    scenario.cluster.converge().await;

    // The restored host forgets its own writes of today too.
    scenario.patch(RESTORED, "stock/bolt", json!({ "add": 10 })).await;
    scenario.patch(0, "stock/bolt", json!({ "add": 100 })).await;
    scenario.patch(RESTORED, "tags/bolt", json!({ "remove": ["sale"] })).await;
    scenario.put(RESTORED, "products/bolt", json!("today")).await;
    let manual = json!(random_text(1, 300 << 10));
    scenario.put(RESTORED, "products/manual", manual.clone()).await;
    scenario.delete(RESTORED, "products/nail").await;
    scenario.delete(0, "products/rivet").await;
    scenario.delete(1, "stock/rivet").await;
    scenario.put(RESTORED, "invoices/1", json!("today")).await;
    scenario.converge(&COLLECTIONS).await;

    scenario.cluster.hosts[RESTORED].terminate().await;
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    scenario.isolate(RESTORED);
    scenario.start(RESTORED).await;
    assert_eq!(contents(&scenario, RESTORED).await, yesterday, "the host is back at its backup");
    scenario.patch(RESTORED, "stock/bolt", json!({ "add": 1000 })).await;
    scenario.patch(RESTORED, "tags/bolt", json!({ "insert": ["zinc"] })).await;
    scenario.put(RESTORED, "products/bolt", json!("restored")).await;
    scenario.put(RESTORED, "products/screw", json!("restored")).await;
    assert_eq!(scenario.read(RESTORED, "stock/bolt").await["value"], 1001);

    scenario.heal().await;
    scenario.cluster.converge().await;
    scenario.converge(&COLLECTIONS).await;
    for host in HOSTS {
        let mut contents = contents(&scenario, host).await;
        let large = contents["products"].as_object_mut().unwrap().remove("manual");
        assert!(large.as_ref() == Some(&manual), "host {host} has the large value");
        contents["tags"]["bolt"].as_array_mut().unwrap().sort_by_key(Json::to_string);
        let expected = json!({
            "stock": { "bolt": 1111 },
            "products": { "bolt": "restored", "screw": "restored" },
            "tags": { "bolt": ["metric", "zinc"] },
        });
        assert_eq!(contents, expected, "host {host}");
        // The write after the restore has not seen the one of today, although the same host made both.
        let conflicts = scenario.conflicts(host, "products").await;
        assert_eq!(conflicts.keys().collect::<Vec<_>>(), ["bolt"]);
        assert_eq!(versions(&conflicts["bolt"]), json!([["edge-3", "restored"], ["edge-3", "today"]]));
        assert_eq!(scenario.read(host, "invoices/1?consistency=strong").await["value"], "today");
    }
}
