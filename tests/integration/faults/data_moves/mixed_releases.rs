//! Files move to and from a host of the last release, and the schedules of both hosts start each run once.
//!
//! `KAILASH_RELEASED_PROGRAM` names the `kailash` of that release. Without it, both hosts run the program under test.

use std::{collections::BTreeSet, fs};

use serde_json::json;

use super::MoveScenario;
use crate::faults::{
    harness::{Launcher, TestCluster},
    schedules::{RUN_STARTED_LOG, logged_times},
};

/// Starts two hosts, of which the second runs the release.
async fn mixed_scenario(settings: &[&str]) -> MoveScenario {
    let mut cluster = TestCluster::with(1, |_| Launcher::default(), settings).await;
    let released = cluster.prepare(Launcher::default(), settings).await;
    cluster.hosts[released].program = std::env::var("KAILASH_RELEASED_PROGRAM").ok();
    cluster.start(released);
    cluster.converge().await;
    MoveScenario::on(cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_set_moves_to_the_last_release_and_back() {
    let scenario = mixed_scenario(&[]).await;
    let noise = scenario.write_noise();
    for target in [1, 0] {
        let request = json!({"workloads": ["data:noise"], "target": scenario.cluster.hosts[target].name});
        // A host is a target only once it has published its profile.
        let accepted = async || {
            let (status, body) = scenario.post(0, "/migrations", &request).await;
            (status == 201).then(|| format!("/migrations/{}", body["id"].as_str().unwrap()))
        };
        let migration = scenario.wait_for("the start of the migration", accepted).await;
        let ended = scenario.complete(&migration).await;
        assert!(ended["moved"][0]["content_hash"].is_string(), "both hosts have hashed the files: {ended}");
        scenario.assert_only_on(target, "datasets/noise", &noise);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_shared_with_the_last_release_starts_each_run_once() {
    let folder = tempfile::tempdir().unwrap();
    let workflow = "name: tick\nnodes: { only: { type: Expression, config: { expression: '1' } } }";
    fs::write(folder.path().join("tick.yaml"), workflow).unwrap();
    let workflows = format!("workflows.folder={}", folder.path().display());
    let schedule = r#"schedules.tick={ workflow = "tick", cron = "* * * * * *" }"#;
    let scenario = mixed_scenario(&[&workflows, schedule]).await;
    let times = || logged_times(&scenario.cluster.hosts, RUN_STARTED_LOG);
    let wanted = times().len() + 4;
    let times =
        scenario.wait_for("four runs", async || Some(times()).filter(|times| times.len() >= wanted)).await;
    assert_eq!(times.iter().collect::<BTreeSet<_>>().len(), times.len(), "{times:?}");
}
