//! Hosts without a replica: one outside the zone of a collection gets no byte of it, and others read through a peer.

use std::{fs, path::PathBuf};

use reqwest::Method;
use serde_json::{Value as Json, json};

use super::scenario::{DataScenario, HOSTS, entry_path, linked_peers, random_text, refusal, succeeds};
use crate::faults::harness::{HostProcess, Launcher, TestCluster};

const OUTSIDE: usize = 2;

const REASON: &str = "it is not in the zone `gdpr`";

/// A value of this size is stored as an artifact.
const LARGE_BYTES: usize = 300 << 10;

/// Returns the files of a host that contain `marker`, including its log.
fn files_with(host: &HostProcess, marker: &str) -> Vec<PathBuf> {
    // A running host may delete a file at any time.
    let files =
        walkdir::WalkDir::new(&host.data).into_iter().flatten().filter(|entry| entry.file_type().is_file());
    let has_marker =
        |path: &PathBuf| fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(marker));
    files
        .map(walkdir::DirEntry::into_path)
        .chain([host.data.with_extension("log")])
        .filter(has_marker)
        .collect()
}

/// Returns a large value that has `marker` in each piece of a transfer.
fn large_value(marker: &str) -> Json {
    marker.repeat(LARGE_BYTES / marker.len() + 1).into()
}

async fn assert_outsider_is_refused(scenario: &DataScenario, marker: &str) {
    let requests = [
        scenario.entry(OUTSIDE, Method::GET, "patients/small"),
        scenario.entry(OUTSIDE, Method::GET, "patients/large?consistency=strong"),
        scenario.entry(OUTSIDE, Method::PUT, "patients/other").json(marker),
        scenario.request(OUTSIDE, Method::GET, "/data/patients/entries"),
        scenario.request(OUTSIDE, Method::GET, "/data/patients/conflicts"),
        scenario.request(OUTSIDE, Method::POST, "/data/patients/sync"),
        scenario
            .request(OUTSIDE, Method::POST, "/data/patients/replicas")
            .json(&json!({ "hosts": ["edge-3"] })),
    ];
    for request in requests {
        let reason = refusal(request, 403, "data.zone").await;
        assert!(reason.contains(REASON), "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_a_zone_reaches_no_file_of_a_host_outside_it() {
    let mut cluster = TestCluster::with(2, |_| Launcher::default(), &[r#"identity.zones=["gdpr"]"#]).await;
    cluster.add(Launcher::default(), &[]).await;
    cluster.converge().await;
    let mut scenario = DataScenario::new(cluster).await;
    let [small, large, public] = [1, 2, 3].map(|seed| random_text(seed, 32));

    // The placer wants three replicas, and the only host for the third one is outside the zone.
    let spec = json!({ "replication_factor": 3, "place": { "zones": ["gdpr"] } });
    succeeds(scenario.request(0, Method::PUT, "/data/patients").json(&spec)).await;
    scenario.wait_for(1, "/data/patients", |status| linked_peers(status) == 1).await;
    for (key, value) in [("small", json!(small)), ("large", large_value(&large))] {
        scenario.put(0, &format!("patients/{key}"), value.clone()).await;
        scenario.wait_for(1, &entry_path(&format!("patients/{key}")), |entry| entry["value"] == value).await;
    }
    let assert_no_leak = |scenario: &DataScenario| {
        for marker in [&small, &large] {
            assert_eq!(files_with(&scenario.cluster.hosts[OUTSIDE], marker), Vec::<PathBuf>::new());
        }
    };
    assert_outsider_is_refused(&scenario, &small).await;
    let replicate = scenario.request(0, Method::POST, "/data/patients/replicas");
    let outcome = succeeds(replicate.json(&json!({ "hosts": ["edge-3"] }))).await;
    let error = &outcome["hosts"]["edge-3"]["error"];
    assert!(error["code"] == "data.zone" && error["detail"].as_str().unwrap().contains(REASON), "{outcome}");
    assert_no_leak(&scenario);

    // Neither its own restart nor the loss of a replica gives it one.
    scenario.restart(OUTSIDE).await;
    scenario.cluster.converge().await;
    scenario.cluster.hosts[1].kill().await;
    scenario.wait_for(0, "/data/patients", |status| status["peers"]["edge-2"]["error"].is_string()).await;
    scenario.put(0, "patients/later", json!(small)).await;
    scenario.start(1).await;
    scenario.cluster.converge().await;
    assert_outsider_is_refused(&scenario, &small).await;
    assert_eq!(scenario.get(0, "/data/patients").await["replicas"], json!(["edge-1", "edge-2"]));

    // The search does find values where they belong.
    scenario.define("notices", json!({})).await;
    scenario.put(0, "notices/today", json!(public)).await;
    scenario.converge(&["notices"]).await;
    scenario.cluster.kill_all().await;
    assert!(!files_with(&scenario.cluster.hosts[OUTSIDE], &public).is_empty());
    let inside = &scenario.cluster.hosts[1];
    for (marker, folder) in [(&small, "log"), (&large, "values")] {
        let folder = inside.data.join("collections/replicas/patients").join(folder);
        let files = files_with(inside, marker);
        assert!(files.iter().any(|file| file.starts_with(&folder)), "{}: {files:?}", folder.display());
    }
    assert_no_leak(&scenario);
    assert!(!scenario.cluster.hosts[OUTSIDE].data.join("collections/replicas/patients").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn host_without_a_replica_reads_through_another_while_that_is_alive() {
    let mut scenario = DataScenario::new(TestCluster::new(3).await).await;
    let create = scenario.request(0, Method::PUT, "/data/manuals");
    succeeds(create.json(&json!({ "replication_factor": 1 }))).await;
    let status = scenario.wait_for(0, "/data/manuals", |status| status["replicas"][0].is_string()).await;
    let holder = HOSTS.into_iter().find(|host| status["replicas"][0] == scenario.cluster.hosts[*host].name);
    let holder = holder.unwrap();
    let reader = (holder + 1) % 3;
    let marker = random_text(1, 32);
    let values = [("manuals/small", json!(marker)), ("manuals/large", large_value(&marker))];
    for (entry, value) in &values {
        scenario.put(holder, entry, value.clone()).await;
    }
    scenario.wait_for(reader, "/data/manuals", |known| known["replicas"] == status["replicas"]).await;
    for (entry, value) in &values {
        let read = scenario.read(reader, entry).await;
        assert!(read["value"] == *value, "{entry} arrives whole");
        assert_eq!(read["replica"], status["replicas"][0]);
    }

    scenario.cluster.hosts[holder].kill().await;
    let request = scenario.entry(reader, Method::GET, "manuals/small?timeout_ms=200");
    refusal(request, 503, "data.unreachable").await;
    scenario.start(holder).await;
    scenario.wait_for(reader, &entry_path("manuals/small"), |entry| entry["value"] == marker).await;
    assert_eq!(scenario.get(reader, "/data/manuals").await["size"], Json::Null);
    assert_eq!(files_with(&scenario.cluster.hosts[reader], &marker), Vec::<PathBuf>::new());
}
