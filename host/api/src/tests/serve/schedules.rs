//! Stored schedules through the API: limits, retries, restarts, the config as a source, and keys.

use std::time::{Duration, Instant};

use kailash_host_base::keys::{Restrictions, Scopes};
use kailash_runtime::RunSignal;
use kailash_test_support::wait::Wait;
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, wait_until};

const PAST: &str = "2026-01-01T00:00:00Z";

/// Sends a request to `/schedules` and `path`. An empty `key` sends none.
async fn send(server: &TestServer, key: &str, method: Method, path: &str, body: Json) -> (u16, Json) {
    let request = server.request(method, &format!("/schedules{path}"));
    let request = if key.is_empty() { request } else { request.bearer_auth(key) };
    let response = if body.is_null() { request } else { request.json(&body) }.send().await.unwrap();
    (response.status().as_u16(), response.json().await.unwrap_or_default())
}

async fn wait_for(server: &TestServer, key: &str, path: &str, field: &str, value: Json) -> Json {
    let get = async || send(server, key, Method::GET, path, Json::Null).await.1;
    Wait::new(&format!("{field} is {value}")).value(get, |body| body.pointer(field) == Some(&value)).await
}

fn code((status, body): &(u16, Json)) -> (u16, &str) {
    (*status, body["code"].as_str().unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_schedules_stop_at_their_limits_and_survive_a_restart() {
    let server = TestServer::new().await;
    assert_eq!(server.get("/schedules").await.1, json!({"schedules": []}));
    assert!(!server.host.config.host.data.join("schedules").exists());
    let twice = json!({"workflow": "count", "input": {"x": 1}, "every_s": 0.1, "max_runs": 2});
    let broken = json!({"workflow": "broken", "at": PAST, "retry": {"max_attempts": 3, "delay_ms": 10}});
    let waiting = json!({"workflow": "wait", "every_s": 0.1, "max_runs": 1});
    let yearly = json!({"workflow": "count", "cron": "0 0 1 1 *"});
    for (path, body) in
        [("/waiting", waiting), ("/twice", twice.clone()), ("/broken", broken), ("/yearly", yearly)]
    {
        assert_eq!(code(&send(&server, "", Method::PUT, path, body).await), (201, ""));
    }
    assert_eq!(server.post("/schedules/yearly/pause", &json!({})).await.1["state"], "paused");
    assert_eq!(wait_for(&server, "", "/twice", "/state", json!("completed")).await["run_count"], 2);
    assert_eq!(server.probe.calls(), 2);
    let failed = wait_for(&server, "", "/broken", "/state", json!("failed")).await;
    assert_eq!((&failed["failures"], &failed["last_error"]["code"]), (&json!(3), &json!("test.broken")));
    wait_until(|| server.host.runs.count(kailash_core::RunStatus::Suspended) == 1).await;

    let server = server.restarted(&[]).await;
    let (status, again) = send(&server, "", Method::PUT, "/twice", twice).await;
    assert_eq!((status, &again["state"]), (200, &json!("completed")));
    assert_eq!(server.get("/schedules/yearly").await.1["state"], "paused");
    assert_eq!(server.post("/schedules/yearly/resume", &json!({})).await.1["state"], "waiting");
    let runs = server.get("/runs?workflow=wait").await.1;
    let [run] = runs["runs"].as_array().unwrap().as_slice() else { panic!("runs overlap: {runs}") };
    server
        .host
        .runs
        .signal(run["run_id"].as_str().unwrap().parse().unwrap(), RunSignal::new("go", 1))
        .await
        .unwrap();
    assert_eq!(
        wait_for(&server, "", "/waiting", "/state", json!("completed")).await["last_run_id"],
        run["run_id"]
    );
    assert_eq!(server.probe.calls(), 0);
    for expected in [(204, ""), (404, "schedule.unknown")] {
        assert_eq!(code(&send(&server, "", Method::DELETE, "/twice", Json::Null).await), expected);
    }
}

/// Deploys the workflow `order`, whose node `first` comes before one that always fails, and schedules three attempts.
async fn schedule_failing_order(server: &TestServer, first: Json, delay_ms: u64) {
    let nodes = json!({"first": first, "broken": {"type": "Broken", "after": "first"}});
    server
        .succeed(Method::PUT, "/workflows/order", &json!({"format": "2.0", "name": "order", "nodes": nodes}))
        .await;

    let retry = json!({"max_attempts": 3, "delay_ms": delay_ms});
    server
        .succeed(Method::PUT, "/schedules/order", &json!({"workflow": "order", "at": PAST, "retry": retry}))
        .await;
}

/// Waits until the schedule `order` has given up, and returns the code of its last error and the number of its runs.
async fn last_error_and_runs(server: &TestServer) -> (Json, usize) {
    let mut schedule = wait_for(server, "", "/order", "/state", json!("failed")).await;
    let runs = server.get("/runs?workflow=order").await.1;
    (schedule["last_error"]["code"].take(), runs["runs"].as_array().unwrap().len())
}

#[tokio::test(flavor = "multi_thread")]
async fn further_attempts_continue_at_the_failed_node_also_after_a_restart() {
    let server = TestServer::new().await;
    schedule_failing_order(&server, json!({"type": "Count", "config": {"x": 1}}), 300).await;
    wait_for(&server, "", "/order", "/last_error/code", json!("test.broken")).await;
    assert_eq!(server.probe.calls(), 1);

    let server = server.restarted(&[]).await;
    let (error, runs) = last_error_and_runs(&server).await;

    assert_eq!(error, "test.broken");
    assert_eq!(runs, 3);
    assert_eq!(server.probe.calls(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn side_effect_in_doubt_is_not_attempted_again() {
    let server = TestServer::new().await;
    schedule_failing_order(&server, json!({"type": "Hold", "timeout_ms": 20}), 10).await;

    let (error, runs) = last_error_and_runs(&server).await;

    assert_eq!(error, "retry.in_doubt");
    assert_eq!(runs, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_journal_only_a_workflow_without_side_effects_is_attempted_again() {
    let pure = json!({"type": "Count", "config": {"x": 1}});
    for (first, code, count) in [(pure, "test.broken", 3), (json!({"type": "Hold"}), "retry.journal", 1)] {
        let server = TestServer::with(&["journal.enabled=false", "journal.place=host"]).await;
        server.probe.release(3);
        schedule_failing_order(&server, first, 10).await;

        let (error, runs) = last_error_and_runs(&server).await;

        assert_eq!(error, code);
        assert_eq!(runs, count);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn config_entries_are_read_only_and_invalid_definitions_store_nothing() {
    let server = TestServer::with(&[r#"schedules.fixed={workflow = "count", cron = "0 0 1 1 *"}"#]).await;
    let valid = json!({"workflow": "count", "every_s": 60});
    for (path, body, expected) in [
        ("/fixed", valid.clone(), (409, "schedule.read_only")),
        ("/a%20b", valid, (422, "schedule.invalid")),
        ("/a", json!({"workflow": "count"}), (422, "schedule.invalid")),
        ("/a", json!({"workflow": "count", "function": "f", "at": PAST}), (422, "schedule.invalid")),
        ("/a", json!({"workflow": "count", "every_s": 0}), (422, "schedule.invalid")),
        ("/a", json!({"workflow": "count", "every_s": 1e300}), (422, "schedule.invalid")),
        ("/a", json!({"workflow": "count", "at": PAST, "input": [1]}), (422, "schedule.invalid")),
        ("/a", json!({"workflow": "count", "cron": "soon"}), (422, "schedule.cron")),
        ("/a", json!({"workflow": "count", "cron": "0 0 30 2 *"}), (422, "schedule.cron")),
        ("/a", json!({"function": "absent", "at": PAST}), (404, "function.not_found")),
    ] {
        assert_eq!(code(&send(&server, "", Method::PUT, path, body.clone()).await), expected, "{body}");
    }
    for (method, path) in [(Method::DELETE, "/fixed"), (Method::POST, "/fixed/pause")] {
        assert_eq!(code(&send(&server, "", method, path, Json::Null).await), (409, "schedule.read_only"));
    }
    let listed = server.get("/schedules").await.1;
    let [fixed] = listed["schedules"].as_array().unwrap().as_slice() else { panic!("{listed}") };
    assert_eq!(fixed["source"], "config");
    assert!(fixed["next_run"].as_str().unwrap().ends_with("-01-01T00:00:00Z"), "{fixed}");
    assert!(!server.host.config.host.data.join("schedules").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn restrictions_of_a_key_hold_for_its_schedules() {
    let server = TestServer::new().await;
    let mut restrictions = Restrictions::default();
    restrictions.workflows = Some(vec!["count".into(), "hold".into()]);
    restrictions.max_runs = Some(1.try_into().unwrap());
    let (_, key) =
        server.host.keys.add_restricted("user", "read,execute".parse().unwrap(), restrictions).unwrap();
    let (_, admin) = server.host.keys.add("admin", Scopes::all()).unwrap();
    for body in [json!({"workflow": "broken", "at": PAST}), json!({"function": "f", "at": PAST})] {
        assert_eq!(code(&send(&server, &key, Method::PUT, "/a", body).await), (403, "key.workflow"));
    }
    for (path, workflow) in [("/hidden", "broken"), ("/foreign", "count")] {
        let body = json!({"workflow": workflow, "input": {"x": "secret"}, "cron": "0 0 1 1 *"});
        assert_eq!(send(&server, &admin, Method::PUT, path, body).await.0, 201);
    }
    let listed = send(&server, &key, Method::GET, "", Json::Null).await.1;
    let [foreign] = listed["schedules"].as_array().unwrap().as_slice() else { panic!("{listed}") };
    assert_eq!((&foreign["name"], &foreign["input"]), (&json!("foreign"), &Json::Null));
    let count = json!({"workflow": "count", "input": {"x": 1}, "every_s": 0.1, "retry": {"delay_ms": 10}});
    for (method, body) in [(Method::PUT, count.clone()), (Method::DELETE, Json::Null)] {
        assert_eq!(code(&send(&server, &key, method, "/foreign", body).await), (403, "schedule.owner"));
    }

    assert_eq!(
        send(&server, &key, Method::PUT, "/hold", json!({"workflow": "hold", "at": PAST})).await.0,
        201
    );
    server.probe.wait_for_held(1).await;
    assert_eq!(send(&server, &key, Method::PUT, "/count", count).await.0, 201);
    wait_for(&server, &key, "/count", "/last_error/code", json!("key.runs")).await;
    server.probe.release(1);
    wait_until(|| server.probe.calls() > 0).await;
    server.host.keys.revoke("user").unwrap();
    let paused = wait_for(&server, &admin, "/count", "/state", json!("paused")).await;
    assert_eq!(paused["last_error"]["code"], "schedule.key");
}

#[test]
fn prefix_of_a_key_does_not_match_the_runs_of_functions() {
    let mut restrictions = Restrictions::default();
    restrictions.workflows = Some(vec!["f*".into()]);
    assert!(restrictions.allow_workflow("functional") && !restrictions.allow_workflow("function:pay"));
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_schedule_count_against_the_rate_of_its_key() {
    let server = TestServer::with(&["http.rate_per_s=1"]).await;
    let (_, key) = server.host.keys.add("user", Scopes::all()).unwrap();
    let started = Instant::now();
    let often = json!({"workflow": "count", "input": {"x": 1}, "every_s": 0.1});
    assert_eq!(send(&server, &key, Method::PUT, "/often", often).await.0, 201);
    wait_until(|| server.probe.calls() >= 2).await;
    assert!(started.elapsed() > Duration::from_millis(1900), "the request and each run count");
}
