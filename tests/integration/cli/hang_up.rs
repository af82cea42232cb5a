//! SIGHUP stops every long-running command gracefully, unless it was started with `nohup`.

use std::process::{Command, Stdio};

use kailash_test_support::{
    host::{HostProcess, SERVE},
    process::ChildProcess,
    wait::eventually,
};
use serde_json::{Value, json};

use crate::cli::support::Folder;

/// Returns a `kailash` command with the default SIGHUP disposition, even if the tests run under `nohup`.
fn in_terminal(folder: &Folder, arguments: &[&str]) -> Command {
    via_launcher(&["env", "--default-signal=HUP"], folder, arguments)
}

fn via_launcher(launcher: &[&str], folder: &Folder, arguments: &[&str]) -> Command {
    let mut command = Command::new(launcher[0]);
    command.args(&launcher[1..]).arg(env!("CARGO_BIN_EXE_kailash")).args(arguments);
    command.current_dir(folder.path("")).env_remove("RUST_LOG").stdin(Stdio::null()).stdout(Stdio::null());
    command
}

fn signal_wait_workflow(config: &Value) -> Value {
    json!({"format": "1.0", "nodes": {"wait": {"type": "SignalWait", "config": config}}})
}

#[tokio::test]
async fn host_keeps_draining_after_further_sighups_and_one_sigterm() {
    let folder = Folder::new();
    // Without a journal a waiting run stays in memory, and the drain waits for it.
    let arguments = [&SERVE[..], &["--set", "journal.enabled=false", "--set", "host.drain_s=600"]].concat();
    let mut host = HostProcess::spawn(&folder, &in_terminal(&folder, &arguments));
    let api = host.api().await;
    let run = api
        .post(
            "/execute",
            json!({"workflow": signal_wait_workflow(&json!({"signal_name": "go"})), "mode": "async"}),
        )
        .await;
    host.signal("-HUP");
    host.wait_for_line("stopping").await;
    host.signal("-HUP");
    host.signal("-TERM");
    eventually("the drain", async || (api.get("/ready").await.1["status"] == "stopping").then_some(())).await;
    api.post(&format!("/runs/{}/signal", run["run_id"].as_str().unwrap()), json!({"name": "go"})).await;
    assert_eq!(host.exit_code().await, Some(0), "{}", host.log());
}

#[tokio::test]
async fn a_host_under_nohup_keeps_serving() {
    let folder = Folder::new();
    let mut host = HostProcess::spawn(&folder, &via_launcher(&["nohup"], &folder, &SERVE));
    let api = host.api().await;
    host.signal("-HUP");
    for _ in 0..20 {
        let sum =
            json!({"format": "1.0", "nodes": {"a": {"type": "Expression", "config": {"expression": "1"}}}});
        api.post("/execute", json!({"workflow": sum})).await;
    }
    assert!(!host.log().contains("stopping"));
}

#[tokio::test]
async fn a_flow_stops() {
    let flow = json!({"format": "1.0", "nodes": {
        "tick": {"type": "Timer", "config": {"every": 0.05}},
        "log": {"type": "JSONLinesLog", "config": {"folder": "ticks"}}},
        "connections": [{"from": "tick.ticks", "to": "log.data", "stream": true}]});
    let folder = Folder::with("flow.json", flow.to_string());
    let mut flow = ChildProcess::start(&mut in_terminal(&folder, &["flow", "run", "flow.json"]));
    let written = || std::fs::read_dir(folder.path("ticks")).ok()?.next()?.ok()?.metadata().ok();
    eventually("the first items", async || written().filter(|file| file.len() > 3)).await;
    flow.signal("-HUP");
    assert_eq!(flow.exit_code().await, Some(0), "{}", flow.log());
}

#[tokio::test]
async fn a_run_is_cancelled_or_with_a_journal_suspended() {
    let folder = Folder::with("wait.json", signal_wait_workflow(&json!({"signal_name": "go"})).to_string());
    let cases: [(&[&str], &str); 2] =
        [(&[], "run.cancelled"), (&["--journal", "journal"], "`kailash resume` continues")];
    for (extra_args, outcome) in cases {
        let mut run =
            ChildProcess::start(&mut in_terminal(&folder, &[&["run", "wait.json"], extra_args].concat()));
        assert!(run.line("note: node `wait` waits").await.is_some(), "{}", run.log());
        run.signal("-HUP");
        assert!(run.exit_code().await == Some(1) && run.log().contains(outcome), "{}", run.log());
    }
    let listed = folder.kailash(&["runs", "--journal", "journal"]);
    assert!(listed.out.contains("suspended"), "{listed:?}");
}

mod needs_redis {
    use super::*;

    #[tokio::test]
    async fn a_worker_stops() {
        let folder = Folder::new();
        let redis = kailash_test_support::redis::RedisServer::start();
        let mut worker =
            ChildProcess::start(in_terminal(&folder, &["worker"]).env("KAILASH_REDIS", redis.url()));
        assert!(worker.line("kailash works").await.is_some(), "{}", worker.log());
        worker.signal("-HUP");
        assert_eq!(worker.exit_code().await, Some(0), "{}", worker.log());
    }
}
