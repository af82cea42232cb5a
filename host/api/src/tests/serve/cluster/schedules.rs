//! Scheduled runs on three hosts that all have the same schedule.

use std::{collections::BTreeSet, fs};

use kailash_host_base::keys::Scopes;
use kailash_test_support::{free_address, http_client, wait::Wait};
use reqwest::Method;
use serde_json::Value as Json;
use tempfile::TempDir;

use crate::testing::{TestServer, listen, start_three_with, stop};

/// Number of runs to wait for.
const RUNS: usize = 4;

async fn start_times(member: &TestServer) -> Vec<String> {
    let response = http_client::new().get(member.url("/runs?workflow=tick")).send().await.unwrap();
    let body: Json = response.json().await.unwrap();
    let runs = body["runs"].as_array().unwrap();
    runs.iter().map(|run| run["began"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn each_scheduled_time_starts_one_run_in_the_cluster() {
    let data = TempDir::new().unwrap();
    // Only the log has the scheduled time of a run. Other tests share it, so this schedule has a name of its own.
    let log = data.path().join("schedules.log");
    let subscriber = tracing_subscriber::fmt().with_env_filter("kailash::host::schedules=info");
    subscriber.with_ansi(false).with_writer(fs::File::create(&log).unwrap()).init();
    let folder = data.path().join("workflows");
    fs::create_dir(&folder).unwrap();
    let tick = r#"{"name": "tick", "nodes": {"n": {"type": "Expression", "config": {"expression": "1"}}}}"#;
    fs::write(folder.join("tick.json"), tick).unwrap();
    let settings = |address: &str| {
        vec![
            listen(address),
            format!("workflows.folder={}", folder.display()),
            r#"schedules.shared={workflow = "tick", cron = "* * * * * *"}"#.to_owned(),
        ]
    };
    let first = free_address();
    let mut members = vec![TestServer::member(&data, "edge-1", &settings(&first)).await];
    for id in ["edge-2", "edge-3"] {
        let mut settings = settings(&free_address());
        settings.push(format!("cluster.join=[\"{first}\"]"));
        members.push(TestServer::member(&data, id, &settings).await);
    }
    let count = async || {
        let mut runs = 0;
        for member in &members {
            runs += start_times(member).await.len();
        }
        runs
    };
    let runs = Wait::new("runs of the schedule").every_ms(50).value(count, |runs| *runs >= RUNS).await;
    for member in members {
        stop(member.close()).await;
    }
    let log = fs::read_to_string(log).unwrap();
    let started = r#"a run began by the clock schedule="shared" at="#;
    let times: Vec<_> = log.lines().filter_map(|line| Some(line.split_once(started)?.1)).collect();
    assert!(times.len() >= runs, "not each of {runs} runs has a scheduled time:\n{log}");
    assert_eq!(times.iter().collect::<BTreeSet<_>>().len(), times.len(), "{times:?}");
}

#[tokio::test]
async fn host_that_cannot_run_a_workflow_leaves_its_schedule_to_the_others() {
    let data = TempDir::new().unwrap();
    let folder = data.path().join("workflows");
    fs::create_dir(&folder).unwrap();
    let tick = r#"{"name": "tick", "nodes": {"n": {"type": "Expression", "config": {"expression": "1"}}}}"#;
    fs::write(folder.join("tick.json"), tick).unwrap();
    fs::write(folder.join("broken.json"), "").unwrap();
    let zoned = tick.replace(r#""tick""#, r#""zoned", "format": "1.1", "place": {"*": {"zones": "eu"}}"#);
    fs::write(folder.join("zoned.json"), zoned).unwrap();
    let settings = [
        listen(&free_address()),
        format!("workflows.folder={}", folder.display()),
        r#"schedules.tick={workflow = "tick", cron = "* * * * * *"}"#.to_owned(),
        r#"schedules.zoned={workflow = "zoned", cron = "* * * * * *"}"#.to_owned(),
        r#"schedules.broken={workflow = "broken", cron = "* * * * * *"}"#.to_owned(),
    ];
    let member = TestServer::member(&data, "edge-1", &settings).await;
    let has_runs = async || start_times(&member).await.len() >= 2;
    Wait::new("runs of the valid schedule").every_ms(50).until(has_runs).await;
    for (schedule, status) in [("tick", 200), ("broken", 404), ("zoned", 404)] {
        let url = member.url(&format!("/cluster/map/schedule%2F{schedule}"));
        let claim = http_client::new().get(url).send().await.unwrap();
        assert_eq!(claim.status().as_u16(), status, "{schedule}");
    }
    // No other host would run the schedule of a key.
    let (_, key) = member.host.keys.add("user", Scopes::all()).unwrap();
    let request = member.request(Method::PUT, "/schedules/stored").bearer_auth(key);
    let response =
        request.json(&serde_json::json!({"workflow": "zoned", "every_s": 1})).send().await.unwrap();
    assert_eq!(response.json::<Json>().await.unwrap()["code"], "place.rejected");
    stop(member.close()).await;
}

#[tokio::test]
async fn stored_schedule_runs_each_occurrence_once_in_the_cluster() {
    let data = TempDir::new().unwrap();
    let folder = data.path().join("workflows");
    fs::create_dir(&folder).unwrap();
    let tick = r#"{"name": "tick", "nodes": {"n": {"type": "Expression", "config": {"expression": "1"}}}}"#;
    fs::write(folder.join("tick.json"), tick).unwrap();
    let first = free_address();
    let workflows = format!("workflows.folder={}", folder.display());
    let mut members = vec![TestServer::member(&data, "edge-1", &[listen(&first), workflows.clone()]).await];
    for id in ["edge-2", "edge-3"] {
        let settings = [listen(&free_address()), workflows.clone(), format!("cluster.join=[\"{first}\"]")];
        members.push(TestServer::member(&data, id, &settings).await);
    }
    let url = |member: &TestServer| member.url("/schedules/tick");
    let definition = serde_json::json!({"workflow": "tick", "every_s": 0.1, "max_runs": RUNS});
    let client = http_client::new();
    let created = client.put(url(&members[1])).json(&definition).send().await.unwrap();
    assert_eq!(created.status(), 201);
    let get = async || client.get(url(&members[2])).send().await.unwrap().json::<Json>().await.unwrap();
    Wait::new("the schedule completes").every_ms(50).value(get, |body| body["state"] == "completed").await;
    let mut runs = BTreeSet::new();
    for member in &members {
        runs.extend(start_times(member).await);
    }
    assert_eq!(runs.len(), RUNS, "{runs:?}");
    for member in members {
        stop(member.close()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn further_attempts_repeat_no_side_effect_wherever_the_journals_are() {
    for storage in ["journal.place=host", "journal.place=cluster"] {
        let data = TempDir::new().unwrap();
        let members = start_three_with(&data, &[storage]).await;
        let log = data.path().join("booked.jsonl");
        let order = serde_json::json!({"format": "2.0", "name": "order", "nodes": {
            "book": {"type": "AuditLog", "config": {"file_path": log, "action": "book"}},
            "broken": {"type": "Expression", "after": "book", "config": {"expression": "1 // ([]|length)"}},
        }});
        for member in &members {
            member.succeed(Method::PUT, "/workflows/order", &order).await;
        }

        let retry = serde_json::json!({"max_attempts": 6, "delay_ms": 10});
        let definition =
            serde_json::json!({"workflow": "order", "at": "2026-01-01T00:00:00Z", "retry": retry});
        members[1].succeed(Method::PUT, "/schedules/order", &definition).await;
        let get = async || members[1].get("/schedules/order").await.1;
        let failed = Wait::new("the last attempt").value(get, |body| body["state"] == "failed").await;

        assert_eq!(failed["last_error"]["code"], "expression.eval", "{storage}");
        assert_eq!(fs::read_to_string(log).unwrap().lines().count(), 1, "{storage}");
    }
}
