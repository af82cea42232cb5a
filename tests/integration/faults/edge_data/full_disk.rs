//! A replica whose disk fills up.

use std::{fs, io::ErrorKind, path::Path};

use reqwest::Method;
use serde_json::{Value as Json, json};

use super::scenario::{DataScenario, HOSTS, random_text, send};
use crate::faults::{
    disks::{data_path_in_namespace, on_small_disk},
    harness::{Launcher, TestCluster},
};

const FULL: usize = 2;

/// The size of the writes that use up the space that the log has preallocated.
const FILLER_BYTES: usize = 16 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn full_replica_refuses_writes_and_catches_up_once_space_is_free() {
    let launcher =
        |root: &Path, index| if index == FULL { on_small_disk(root, index) } else { Launcher::default() };
    let cluster = TestCluster::in_folder(tempfile::tempdir().unwrap(), 3, launcher, &[]).await;
    let scenario = DataScenario::new(cluster).await;
    scenario.define("readings", json!({ "sync_interval_ms": 100 })).await;
    let mut acknowledged = json!({ "before": 1 });
    scenario.put(FULL, "readings/before", json!(1)).await;

    let ballast = data_path_in_namespace(&scenario.cluster.hosts[FULL]).join("ballast");
    let error = fs::write(&ballast, vec![1; 16 << 20]).expect_err("the disk is small");
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    for number in 0.. {
        assert!(number < 200, "a full disk cannot hold {number} more values");
        let key = format!("local-{number}");
        let value = json!(random_text(number, FILLER_BYTES));
        let request = scenario.entry(FULL, Method::PUT, &format!("readings/{key}"));
        let (status, body) = send(request.json(&value)).await;
        if status >= 300 {
            assert_eq!((status, &body["code"]), (503, &json!("log.full")), "{body}");
            break;
        }
        acknowledged[&key] = value;
    }

    // The others continue. Each of their values is larger than one that did not fit.
    let own = acknowledged.clone();
    for number in 0..4 {
        let key = format!("remote-{number}");
        let value = json!(random_text(number, 8 * FILLER_BYTES));
        let written = scenario.put(0, &format!("readings/{key}?wait_for_replicas=1"), value.clone()).await;
        assert_eq!(written["replication"]["completed"], 1, "{written}");
        acknowledged[&key] = value;
    }
    let lacks_space = |status: &Json| {
        status["peers"]["edge-1"]["error"].as_str().is_some_and(|error| error.contains("No space left"))
    };
    scenario.wait_for(FULL, "/data/readings", lacks_space).await;
    for host in [0, 1] {
        scenario.wait_for(host, "/data/readings", |status| status["peers"]["edge-3"]["pending"] == 4).await;
    }
    assert!(scenario.values(FULL, "readings", "eventual").await == own, "the full host serves what it has");

    fs::remove_file(&ballast).unwrap();
    scenario.converge(&["readings"]).await;
    scenario.put(FULL, "readings/after", json!(2)).await;
    acknowledged["after"] = json!(2);
    scenario.converge(&["readings"]).await;
    for host in HOSTS {
        let values = scenario.values(host, "readings", "eventual").await;
        let keys: Vec<_> = values.as_object().unwrap().keys().collect();
        assert!(values == acknowledged, "host {host} has exactly the acknowledged writes: {keys:?}");
    }
    scenario.wait_for(0, "/data/readings", |status| status["peers"]["edge-3"]["pending"] == 0).await;
}
