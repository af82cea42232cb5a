//! `journal.max_bytes` limits the disk space of the run history.

use std::time::Duration;

use futures_util::future::join_all;
use reqwest::StatusCode;
use serde_json::json;

use crate::testing::{TestServer, inputs, wait_until};

/// Returns the size of the files in a data folder of the host. The links in `holders` use no extra space.
fn bytes_in(server: &TestServer, folder: &str) -> u64 {
    let entries = walkdir::WalkDir::new(server.host.config.host.data.join(folder)).into_iter();
    let entries = entries.filter_entry(|entry| entry.file_name() != "holders").flatten();
    entries
        .filter_map(|entry| entry.metadata().ok())
        .filter(|file| file.is_file())
        .map(|file| file.len())
        .sum()
}

/// Waits until the journal is within `limit`. The timeout is shorter than the periodic retention sweep of one minute.
async fn assert_shrinks_to(server: &TestServer, limit: u64) {
    let shrunk =
        tokio::time::timeout(Duration::from_secs(30), wait_until(|| bytes_in(server, "journal") <= limit));
    assert!(shrunk.await.is_ok(), "the journal has {} bytes", bytes_in(server, "journal"));
}

async fn execute(server: &TestServer, value: String) -> String {
    let (status, body) = server.post("/workflows/count/execute", &inputs(value)).await;
    assert_eq!(status, StatusCode::OK, "{body}");
    format!("/status/{}", body["run_id"].as_str().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn large_values_stay_within_the_limit_and_open_runs_survive() {
    let settings = ["journal.place=host", "journal.max_bytes=4194304"];
    // Values in the log, and values in blobs.
    for length in [240_000, 500_000] {
        let server = TestServer::with(&settings).await;
        let waiting = server.start_run("wait").await;
        let mut runs = Vec::new();
        for number in 0..20 {
            runs.push(execute(&server, format!("{number}{}", "x".repeat(length))).await);
        }
        assert_shrinks_to(&server, 4 << 20).await;
        let server = server.restarted(&settings).await;
        assert_eq!(server.get(&runs[0]).await.0, StatusCode::NOT_FOUND);
        assert_eq!(server.get(&runs[18]).await.1["status"], "completed", "recent runs stay");
        server.post(&format!("/runs/{waiting}/signal"), &json!({"name": "go"})).await;
        server.wait_for_status(&waiting, "completed").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lower_limit_shrinks_an_existing_journal() {
    let server = TestServer::with(&["journal.place=host"]).await;
    for _ in 0..6 {
        execute(&server, "x".repeat(240_000)).await;
    }
    assert!(bytes_in(&server, "journal") > 2 << 20);
    let server = server.restarted(&["journal.place=host", "journal.max_bytes=1048576"]).await;
    assert_shrinks_to(&server, 1 << 20).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_small_runs_and_their_audit_entries_stay_within_the_limit() {
    const LIMIT: u64 = 128 << 10;
    let server = TestServer::with(&["journal.place=host", &format!("journal.max_bytes={LIMIT}")]).await;
    let activity = server.host.config.host.data.join("audit/activity.jsonl");
    for _ in 0..10 {
        let runs = join_all((0..50).map(|_| execute(&server, String::new()))).await;
        // The audit log rotates between writes, so no write may be larger than a file.
        let is_written = |run: &String, log: &str| log.contains(run.trim_start_matches("/status/"));
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        wait_until(|| {
            let log = read(activity.clone()) + &read(activity.with_extension("1.jsonl"));
            runs.iter().all(|run| is_written(run, &log))
        })
        .await;
    }
    assert_shrinks_to(&server, LIMIT).await;
    assert!(bytes_in(&server, "journal") > LIMIT / 2, "most of the limit is used");
    assert!(bytes_in(&server, "audit") <= LIMIT / 4, "{}", bytes_in(&server, "audit"));
}
