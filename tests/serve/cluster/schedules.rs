//! Scheduled runs on three hosts that all have the same schedule.

use std::{collections::BTreeSet, fs};

use serde_json::Value as Json;
use tempfile::TempDir;

use super::{ClusterMember, free_address, listen, stop};

/// Number of runs to wait for.
const RUNS: usize = 4;

async fn start_times(member: &ClusterMember) -> Vec<String> {
    let response = reqwest::get(format!("{}/runs?workflow=tick", member.http)).await.unwrap();
    let body: Json = response.json().await.unwrap();
    let runs = body["runs"].as_array().unwrap();
    runs.iter().map(|run| run["began"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn each_scheduled_time_starts_one_run_in_the_cluster() {
    let data = TempDir::new().unwrap();
    let folder = data.path().join("workflows");
    fs::create_dir(&folder).unwrap();
    let tick = r#"{"name": "tick", "nodes": {"n": {"type": "Expression", "config": {"expression": "1"}}}}"#;
    fs::write(folder.join("tick.json"), tick).unwrap();
    let settings = |address: &str| {
        vec![
            listen(address),
            format!("workflows.folder={}", folder.display()),
            r#"schedules.tick={workflow = "tick", cron = "* * * * * *"}"#.to_owned(),
        ]
    };
    let first = free_address();
    let mut members = vec![ClusterMember::start(&data, "edge-1", &settings(&first)).await];
    for id in ["edge-2", "edge-3"] {
        let mut settings = settings(&free_address());
        settings.push(format!("cluster.join=[\"{first}\"]"));
        members.push(ClusterMember::start(&data, id, &settings).await);
    }
    let seen = loop {
        let mut seen = Vec::new();
        for member in &members {
            seen.extend(start_times(member).await);
        }
        if seen.len() >= RUNS {
            break seen;
        }
        tokio::task::yield_now().await;
    };
    // A run starts within its scheduled second.
    let seconds: BTreeSet<&str> = seen.iter().map(|time| &time[..19]).collect();
    assert_eq!(seconds.len(), seen.len(), "{seen:?}");
    for mut member in members {
        member.stop.cancel();
        stop(member.host.take().unwrap()).await;
    }
}

#[tokio::test]
async fn host_that_skipped_a_workflow_leaves_its_schedule_to_the_others() {
    let data = TempDir::new().unwrap();
    let folder = data.path().join("workflows");
    fs::create_dir(&folder).unwrap();
    let tick = r#"{"name": "tick", "nodes": {"n": {"type": "Expression", "config": {"expression": "1"}}}}"#;
    fs::write(folder.join("tick.json"), tick).unwrap();
    fs::write(folder.join("broken.json"), "").unwrap();
    let settings = [
        listen(&free_address()),
        format!("workflows.folder={}", folder.display()),
        r#"schedules.tick={workflow = "tick", cron = "* * * * * *"}"#.to_owned(),
        r#"schedules.broken={workflow = "broken", cron = "* * * * * *"}"#.to_owned(),
    ];
    let mut member = ClusterMember::start(&data, "edge-1", &settings).await;
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while start_times(&member).await.len() < 2 {
        assert!(std::time::Instant::now() < deadline, "the valid schedule starts no runs");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    for (schedule, status) in [("tick", 200), ("broken", 404)] {
        let claim = reqwest::get(format!("{}/cluster/map/schedule%2F{schedule}", member.http)).await.unwrap();
        assert_eq!(claim.status().as_u16(), status, "{schedule}");
    }
    member.stop.cancel();
    stop(member.host.take().unwrap()).await;
}
