//! Calls of functions on a schedule that `kailash schedule` has stored.

use std::process::Command;

use kailash_host_api::testing::{
    TestServer,
    functions::{deploy, wait_for},
};
use serde_json::json;

use super::CONVERT;

/// Runs `kailash schedule` with `arguments` separated by spaces, and returns its stdout.
fn schedule(host: &TestServer, arguments: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
    command.env("KAILASH_URL", host.url("")).arg("schedule").args(arguments.split(' '));
    let output = tokio::task::block_in_place(|| command.output()).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn schedule_calls_a_function_until_max_runs() {
    let data = tempfile::tempdir().unwrap();
    let host = TestServer::member(&data, "one", &[]).await;
    deploy(&host, "convert", CONVERT, json!({})).await;
    schedule(&host, "add twice --function convert --input [25] --every 100ms --max-runs 2");
    let ended = wait_for(&host, "/schedules/twice", |schedule| schedule["state"] == "completed").await;
    assert_eq!(ended["run_count"], 2);
    let run = wait_for(&host, &format!("/runs/{}", ended["last_run_id"].as_str().unwrap()), |_| true).await;
    assert_eq!(run["outputs"]["output"], 77, "{run}");
    assert!(schedule(&host, "list").contains("function convert"));
    assert!(schedule(&host, "pause twice").contains("paused"));
    schedule(&host, "rm twice");
    assert_eq!(schedule(&host, "list --json").trim(), r#"{"schedules":[]}"#);
    host.stop_host().await;
}
