//! A stored schedule whose host is killed during a run.

use std::{collections::BTreeSet, fs, time::Duration};

use serde_json::{Value as Json, json};

use super::{
    harness::{HostProcess, Launcher, TestCluster},
    is_thorough,
};
use crate::http_client;

const TIMEOUT: Duration = Duration::from_secs(90);
const SCHEDULE: &str = "/schedules/tick";

/// Polls `path` until the response satisfies `condition`, and returns it.
async fn wait_for(host: &HostProcess, path: &str, condition: impl Fn(&Json) -> bool) -> Json {
    let client = http_client::new();
    let get = async || match client.get(format!("{}{path}", host.url)).send().await {
        Ok(response) => response.json().await.unwrap(),
        Err(_) => Json::Null,
    };
    host.wait(path).within(TIMEOUT).every_ms(50).value(get, condition).await
}

/// Waits until the schedule has an open run other than `previous`. Returns its host and its id.
async fn wait_for_run(cluster: &TestCluster, through: usize, previous: Option<&str>) -> (usize, String) {
    let is_new = |run: &str| Some(run) != previous;
    let has_run = |schedule: &Json| schedule["last_run_id"].as_str().is_some_and(is_new);
    let schedule = wait_for(&cluster.hosts[through], SCHEDULE, has_run).await;
    let host = cluster.hosts.iter().position(|host| schedule["running_on"] == host.name);
    (host.unwrap_or_else(|| panic!("{schedule:#}")), schedule["last_run_id"].as_str().unwrap().to_owned())
}

async fn end_run(host: &HostProcess, run: &str) {
    wait_for(host, &format!("/runs/{run}"), |run| run["status"] == "suspended").await;
    let signal = http_client::new().post(format!("{}/runs/{run}/signal", host.url));
    signal.json(&json!({ "name": "go", "value": 1 })).send().await.unwrap().error_for_status().unwrap();
}

/// Kills the host of the first of two runs. If it stays away, the others need the journals of the cluster.
async fn kill_during_a_run(stays_away: bool) {
    let workflows = tempfile::tempdir().unwrap();
    let document = "name: tick\nnodes: { wait: { type: SignalWait, config: { signal_name: go } } }\n";
    fs::write(workflows.path().join("tick.yaml"), document).unwrap();
    let folder = format!("workflows.folder={}", workflows.path().display());
    let journal = if stays_away { "journal.place=cluster" } else { "journal.place=host" };
    let mut cluster = TestCluster::with(3, |_| Launcher::default(), &[&folder, journal]).await;
    let definition = json!({ "workflow": "tick", "cron": "* * * * * *", "max_runs": 2 });
    let request = http_client::new().put(format!("{}{SCHEDULE}", cluster.hosts[0].url));
    request.json(&definition).send().await.unwrap().error_for_status().unwrap();

    let (killed, first) = wait_for_run(&cluster, 0, None).await;
    cluster.hosts[killed].kill().await;
    let survivor = (killed + 1) % 3;
    // Scheduled times pass until the others notice the loss, and none of them may start a run.
    let is_missed = |fleet: &Json| {
        let mut hosts = fleet["hosts"].as_array().into_iter().flatten();
        hosts.any(|host| host["id"] == cluster.hosts[killed].name && host["status"] == "offline")
    };
    wait_for(&cluster.hosts[survivor], "/fleet", is_missed).await;
    assert_eq!(wait_for_run(&cluster, survivor, None).await, (killed, first.clone()));
    if !stays_away {
        cluster.start(killed);
    }
    end_run(&cluster.hosts[if stays_away { survivor } else { killed }], &first).await;
    let (host, second) = wait_for_run(&cluster, survivor, Some(&first)).await;
    end_run(&cluster.hosts[host], &second).await;

    let ended =
        wait_for(&cluster.hosts[survivor], SCHEDULE, |schedule| schedule["state"] == "completed").await;
    assert_eq!(ended["run_count"], 2, "{ended:#}");
    let mut runs = BTreeSet::new();
    for host in cluster.hosts.iter().filter(|host| host.has_child()) {
        let list = wait_for(host, "/runs", |list| list["runs"].is_array()).await;
        runs.extend(
            list["runs"].as_array().unwrap().iter().map(|run| run["run_id"].as_str().unwrap().to_owned()),
        );
    }
    assert_eq!(runs, BTreeSet::from([first, second]), "no time has started a second run");
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_schedule_continues_and_repeats_no_run_if_its_host_is_killed() {
    kill_during_a_run(false).await;
    // The others wait 30 s for a host that stays away.
    if is_thorough() {
        kill_during_a_run(true).await;
    }
}
