//! `journal.max_bytes` limits what the history of runs takes on disk.

use std::time::Duration;

use futures_util::future::join_all;
use reqwest::StatusCode;
use serde_json::json;

use crate::support::{Served, inputs, until};

/// The bytes of the files in a folder of the host's data. The links in `holders` take no room of their own.
fn bytes_in(served: &Served, folder: &str) -> u64 {
    let entries = walkdir::WalkDir::new(served.host.config.host.data.join(folder)).into_iter();
    let entries = entries.filter_entry(|entry| entry.file_name() != "holders").flatten();
    entries
        .filter_map(|entry| entry.metadata().ok())
        .filter(|file| file.is_file())
        .map(|file| file.len())
        .sum()
}

/// Waits for less than the minute after which a host looks for old runs anyway.
async fn shrinks_to(served: &Served, limit: u64) {
    let shrunk =
        tokio::time::timeout(Duration::from_secs(30), until(|| bytes_in(served, "journal") <= limit));
    assert!(shrunk.await.is_ok(), "the journal has {} bytes", bytes_in(served, "journal"));
}

async fn execute(served: &Served, value: String) -> String {
    let (status, body) = served.post("/workflows/count/execute", &inputs(value)).await;
    assert_eq!(status, StatusCode::OK, "{body}");
    format!("/status/{}", body["run_id"].as_str().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn large_values_stay_within_the_limit_and_open_runs_survive() {
    let settings = ["journal.place=host", "journal.max_bytes=4194304"];
    // Values in the log, and values in blobs.
    for length in [240_000, 500_000] {
        let served = Served::with(&settings).await;
        let waiting = served.begin("wait").await;
        let mut runs = Vec::new();
        for number in 0..20 {
            runs.push(execute(&served, format!("{number}{}", "x".repeat(length))).await);
        }
        shrinks_to(&served, 4 << 20).await;
        let served = served.restarted(&settings).await;
        assert_eq!(served.get(&runs[0]).await.0, StatusCode::NOT_FOUND);
        assert_eq!(served.get(&runs[18]).await.1["status"], "completed", "recent runs stay");
        served.post(&format!("/runs/{waiting}/signal"), &json!({"name": "go"})).await;
        served.until(&waiting, "completed").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lower_limit_shrinks_an_existing_journal() {
    let served = Served::with(&["journal.place=host"]).await;
    for _ in 0..6 {
        execute(&served, "x".repeat(240_000)).await;
    }
    assert!(bytes_in(&served, "journal") > 2 << 20);
    let served = served.restarted(&["journal.place=host", "journal.max_bytes=1048576"]).await;
    shrinks_to(&served, 1 << 20).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_small_runs_and_their_audit_entries_stay_within_the_limit() {
    const LIMIT: u64 = 128 << 10;
    let served = Served::with(&["journal.place=host", &format!("journal.max_bytes={LIMIT}")]).await;
    let activity = served.host.config.host.data.join("audit/activity.jsonl");
    for _ in 0..10 {
        let runs = join_all((0..50).map(|_| execute(&served, String::new()))).await;
        // The audit log rotates between writes, so no write may be larger than a file.
        let is_written = |run: &String, log: &str| log.contains(run.trim_start_matches("/status/"));
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        until(|| {
            let log = read(activity.clone()) + &read(activity.with_extension("1.jsonl"));
            runs.iter().all(|run| is_written(run, &log))
        })
        .await;
    }
    shrinks_to(&served, LIMIT).await;
    assert!(bytes_in(&served, "journal") > LIMIT / 2, "most of the limit is used");
    assert!(bytes_in(&served, "audit") <= LIMIT / 4, "{}", bytes_in(&served, "audit"));
}
