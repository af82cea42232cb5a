//! The result log as the end of a run's journal, as the result store and as a bounded outbox.

use std::fs;

use kailash_core::{RunStatus, workflow::Params};
use kailash_host_runs::runs::{Request, SubmitKey};

use super::*;
use crate::uplink::DeviceRecord;

fn folder_bytes(folder: &Path) -> u64 {
    fs::read_dir(folder).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum()
}

/// A workflow that waits for the signal `go`, so that its run is in the journal.
fn waiting_workflow() -> Value {
    value!({"format": "1.0", "name": "gate", "nodes": [{"id": "wait", "type": "SignalWait", "config": {"signal_name": "go"}}]})
}

#[tokio::test]
async fn short_run_writes_one_record_and_no_journal() {
    let data = tempfile::tempdir().unwrap();
    let running = start(data.path(), &[]).await;
    cache_echo(&running.1).await;
    let run = echo(&running.1, "a").await;
    assert_eq!((running.1.0.log.next(), folder_bytes(&data.path().join("journal/log"))), (1, 0));
    assert_eq!(running.0.runs.load_outcome(run).await.unwrap().status, RunStatus::Completed);
    assert!(running.0.runs.history(run, 0, 10).await.unwrap().is_empty());
    stop(running).await;

    let running = start(data.path(), &[]).await;
    let result = running.1.result(run).await.unwrap().unwrap();
    assert_eq!((result.output, result.pipeline_version.as_str()), (value!({"text": "a"}), "1.0.0"));
    assert_eq!(running.0.workflows.versions("echo").unwrap().len(), 1, "a restart registers no new version");
    assert_eq!(running.1.result(RunId::generate()).await.unwrap(), None);
}

#[tokio::test]
async fn run_that_waits_only_briefly_stays_out_of_the_journal() {
    let data = tempfile::tempdir().unwrap();
    let (_host, device) = start(data.path(), &[]).await;
    let journal = || fs::read(data.path().join("journal/log/00000000000000000000.log")).unwrap_or_default();
    // The pool runs a filter, so the run has to wait for it.
    let stage = value!({"id": "warm", "component_type": "filter", "inputs": {"items": [3, 7]}, "config": {"condition": "item > 5"}});
    device
        .cache_pipeline("warm", value!({"name": "warm", "stages": [stage]}), None, &Includes::new())
        .await
        .unwrap();
    let mut unjournaled = 0;
    for _ in 0..20 {
        let before = journal();
        let run = device.execute("warm", Map::new(), ExecuteOptions::default()).await.unwrap();
        assert_eq!(run.result.output, value!([7]));
        unjournaled += usize::from(journal() == before);
    }
    assert!(unjournaled >= 15, "{unjournaled}; a busy machine may delay a few");
}

#[tokio::test]
async fn run_that_is_submitted_as_a_workflow_is_stored_and_an_unstored_one_is_not() {
    let data = tempfile::tempdir().unwrap();
    let (host, device) = start(data.path(), &[]).await;
    cache_echo(&device).await;
    let options = ExecuteOptions { store_result: false, ..ExecuteOptions::default() };
    device.execute("echo", text_input("a"), options).await.unwrap();
    let registered = host.workflows.newest("echo").unwrap();
    let params: Params = kailash_nodes_pipeline::params(&registered.workflow, text_input("b"));
    let workflow = registered.workflow;
    let version = registered.number;
    let priority = Default::default();
    let request = Request { workflow, version, params, priority, key: None, listened: false, parent: None };
    let run = host.runs.execute(request).await.unwrap().ended.run;
    assert_eq!(all_ids(&device).await, [run]);
}

#[tokio::test]
async fn run_without_inputs_does_not_store_a_result_of_the_sample_input() {
    let data = tempfile::tempdir().unwrap();
    let (_host, device) = start(data.path(), &[]).await;
    let stage = value!({"id": "copy", "component_type": "variable_set", "config": {"name": "c", "value": "{{input.c}}"}});
    let pipeline = value!({"name": "probe", "sample_input": {"c": 4}, "stages": [stage]});
    let run = device.execute_document(pipeline, Map::new(), ExecuteOptions::default()).await.unwrap().result;
    assert_eq!((run.status, run.error.unwrap().stage), (RunStatus::Failed, Some("copy".into())));
}

#[tokio::test]
async fn run_that_waits_across_a_restart_ends_with_one_result_even_if_its_journal_survives() {
    let data = tempfile::tempdir().unwrap();
    let running = start(data.path(), &[]).await;
    running.1.cache_pipeline("gate", waiting_workflow(), None, &Includes::new()).await.unwrap();
    let waiting = running.1.execute("gate", Map::new(), ExecuteOptions::default()).await.unwrap().result;
    assert_eq!((waiting.status, running.1.status().stored_results), (RunStatus::Suspended, 0));
    stop(running).await;
    let segment = fs::read_dir(data.path().join("journal/log")).unwrap().map(|file| file.unwrap().path());
    let journal: Vec<_> = segment.map(|path| (fs::read(&path).unwrap(), path)).collect();

    let running = start(data.path(), &[]).await;
    running.0.runs.cancel(waiting.run_id).await.unwrap();
    stop(running).await;
    // As after a crash between the result and the deletion of the journal.
    journal.iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());

    let (host, device) = start(data.path(), &[]).await;
    assert_eq!(host.runs.count(RunStatus::Suspended), 0);
    let results: Vec<_> =
        all_results(&device).await.iter().map(|result| (result.run_id, result.status)).collect();
    assert_eq!(results, [(waiting.run_id, RunStatus::Cancelled)]);
}

#[tokio::test]
async fn full_outbox_drops_and_counts_its_oldest_results() {
    let data = tempfile::tempdir().unwrap();
    let (_host, device) = start(data.path(), &["edge.outbox_mb=1"]).await;
    cache_echo(&device).await;
    let mut runs = Vec::new();
    for _ in 0..150 {
        runs.push(echo(&device, &"x".repeat(20_000)).await);
        assert!(folder_bytes(&data.path().join("results/log")) <= (1 << 20) + 64_000);
    }
    let status = device.status();
    let kept = all_ids(&device).await;
    assert!((40..=52).contains(&kept.len()), "{} results", kept.len());
    assert_eq!(kept, runs[runs.len() - kept.len()..]);
    assert_eq!(
        (status.pending_results, status.dropped_results),
        (kept.len() as u64, 150 - kept.len() as u64)
    );
    assert!(
        device.result(kept[0]).await.unwrap().is_some() && device.result(runs[0]).await.unwrap().is_none()
    );
    let saved = Value::from_json_slice(&fs::read(data.path().join("device/cursor.json")).unwrap()).unwrap();
    assert_eq!(
        saved.get("dropped_results").and_then(Value::as_i64),
        Some(status.dropped_results.cast_signed())
    );
}

#[tokio::test]
async fn drop_that_a_crash_has_prevented_is_not_counted() {
    let data = tempfile::tempdir().unwrap();
    let running = start(data.path(), &[]).await;
    let log = &running.1.0.log;
    log.append(&DeviceRecord::example(1).encode().unwrap(), false).await.unwrap();
    let end = log.position(1).unwrap();
    log.update_cursor(|cursor| {
        cursor.dropped_results = 8;
        cursor.last_drop = Some((end, 1));
    });
    stop(running).await;
    assert_eq!(start(data.path(), &[]).await.1.status().dropped_results, 7);
}

#[tokio::test]
async fn full_outbox_rejects_runs_until_results_are_delivered() {
    let data = tempfile::tempdir().unwrap();
    let (_host, device) = start(data.path(), &["edge.outbox_mb=1", "edge.when_full=reject_runs"]).await;
    cache_echo(&device).await;
    let text = "x".repeat(20_000);
    let mut accepted = 0;
    let error = loop {
        match device.execute("echo", text_input(&text), ExecuteOptions::default()).await {
            Ok(_) if accepted < 60 => accepted += 1,
            refused => break refused.map(drop).unwrap_err(),
        }
    };
    assert_eq!((error.code(), device.status().pending_results), ("outbox.full", accepted));
    device.0.log.set_delivered(20).unwrap();
    echo(&device, &text).await;
    assert_eq!((device.status().pending_results, device.status().dropped_results), (accepted - 19, 0));
}

#[tokio::test]
async fn max_results_deletes_only_delivered_results() {
    let data = tempfile::tempdir().unwrap();
    let settings = ["edge.outbox_mb=8", "edge.max_results=5", "edge.cloud_url=https://hub.invalid"];
    let (_host, device) = start(data.path(), &settings).await;
    cache_echo(&device).await;
    let mut runs = Vec::new();
    for _ in 0..40 {
        runs.push(echo(&device, &"x".repeat(20_000)).await);
    }
    device.0.retention.delete_expired().await.unwrap();
    assert_eq!(all_ids(&device).await, runs);
    device.0.log.set_delivered(30).unwrap();
    device.0.retention.delete_expired().await.unwrap();
    assert_eq!(all_ids(&device).await, runs[25..]);
    assert!((20..=25).contains(&device.0.log.first()), "whole segments are deleted");
}

#[tokio::test]
async fn oversized_output_leaves_a_result_that_says_so() {
    let data = tempfile::tempdir().unwrap();
    let (_host, device) = start(data.path(), &[]).await;
    let rows = value!({"format": "1.0", "name": "big",
        "nodes": [{"id": "text", "type": "Expression", "config": {"expression": "item"}}]});
    let inputs = value!({"item": ("x".repeat(9 << 20))}).into_map().unwrap();
    let run = device.execute_document(rows, inputs, ExecuteOptions::default()).await.unwrap().result;
    let stored = device.result(run.run_id).await.unwrap().unwrap();
    assert_eq!((stored.status, stored.error.unwrap().code.as_str()), (RunStatus::Completed, "result.size"));
}

#[tokio::test]
async fn damaged_record_in_the_middle_costs_only_that_result() {
    let data = tempfile::tempdir().unwrap();
    let running = start(data.path(), &[]).await;
    cache_echo(&running.1).await;
    let mut runs = Vec::new();
    for text in ["first", "victim", "third", "fourth"] {
        runs.push(echo(&running.1, text).await);
    }
    stop(running).await;
    let segment = data.path().join("results/log/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    let position = bytes.windows(6).position(|window| window == b"victim").unwrap();
    bytes[position] ^= 1;
    fs::write(&segment, bytes).unwrap();

    let (host, device) = start(data.path(), &[]).await;
    runs.remove(1);
    assert_eq!((all_ids(&device).await, host.unusable.count()), (runs, 1));
}

#[tokio::test]
async fn unreadable_result_and_damaged_dead_letter_are_reported_by_themselves() {
    let data = tempfile::tempdir().unwrap();
    let (_host, device) = start(data.path(), &[]).await;
    let mut records = [1, 2, 3].map(|number| DeviceRecord::example(number).encode().unwrap());
    records[1].pop();
    for record in &records {
        device.0.log.append(record, false).await.unwrap();
        device.0.dead_letters.add(record, "unwanted").unwrap();
    }
    let results = all_results(&device).await;
    let codes: Vec<_> = results.iter().map(|result| Some(result.error.as_ref()?.code.as_str())).collect();
    assert_eq!(codes, [None, Some("result.unreadable"), None]);

    fs::write(data.path().join(format!("device/dead-letters/{}", results[0].run_id)), "torn").unwrap();
    let letters = device.dead_letters().await.unwrap();
    let damaged: Vec<_> = letters.iter().map(|letter| letter.reason.contains("is damaged")).collect();
    assert_eq!(damaged, [true, false, false]);
    assert_eq!(device.retry_dead_letters().await.unwrap(), 2);
}

#[tokio::test]
async fn idempotency_key_outlasts_later_runs_and_a_restart() {
    let send = async |host: &DeviceHost, text: &str| {
        let workflow = host.workflows.newest("echo").unwrap().workflow;
        let params = kailash_nodes_pipeline::params(&workflow, text_input(text));
        let key = Some(SubmitKey::new("echo", "order-17", text.as_bytes()));
        let request = Request {
            workflow,
            version: 1,
            params,
            priority: Default::default(),
            key,
            listened: false,
            parent: None,
        };
        let outcome = host.runs.execute(request).await.ok()?.ended;
        Some((outcome.run, outcome.version, outcome.status))
    };
    let data = tempfile::tempdir().unwrap();
    let running = start(data.path(), &[]).await;
    cache_echo(&running.1).await;
    let first = send(&running.0, "a").await.unwrap();
    futures_util::future::join_all((0..260).map(|_| echo(&running.1, "other"))).await;
    assert_eq!(send(&running.0, "a").await, Some(first));
    stop(running).await;

    let (host, device) = start(data.path(), &[]).await;
    assert_eq!(send(&host, "a").await, Some(first));
    assert_eq!(send(&host, "b").await, None, "the key belongs to another request");
    assert_eq!(device.result(first.0).await.unwrap().unwrap().output, value!({"text": "a"}));
}
