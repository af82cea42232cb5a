//! Log filters, and commands whose log cannot be written.

use kailash_test_support::{
    host::{HostProcess, SERVE},
    process::ChildProcess,
};
use serde_json::json;

use crate::cli::support::Folder;

#[tokio::test]
async fn the_filter_kailash_edge_covers_the_cluster_and_the_insights() {
    let folder = Folder::new();
    // The insights log a damaged state file. A single member logs at shutdown that no other member can lead.
    std::fs::create_dir_all(folder.path("data/warming")).unwrap();
    folder.write("data/warming/policy", "");
    let settings = ["--set", "telemetry.log=kailash_edge=debug", "--set", "cluster.listen=127.0.0.1:0"];
    let mut host = HostProcess::spawn(&folder, &folder.command(&[&SERVE[..], &settings].concat()));
    let api = host.api().await;
    assert_eq!(api.send(reqwest::Method::PUT, "/cluster/map/a", Some(json!({"value": 1}))).await.0, 200);
    let log = host.stop().await;
    assert!(
        log.contains("DEBUG kailash_edge::coordinate::") && log.contains("WARN kailash_edge::kept"),
        "{log}"
    );
    assert!(!log.contains("kailash::"), "{log}");
}

#[cfg(target_os = "linux")]
mod unwritable {
    use std::{fs::File, os::fd::OwnedFd, process::Stdio};

    use super::*;
    use kailash_test_support::{free_address, http_client::ApiClient, wait::eventually};

    /// Returns a full disk and a pipe without a reader.
    fn outputs() -> [File; 2] {
        [File::create("/dev/full").unwrap(), OwnedFd::from(std::io::pipe().unwrap().1).into()]
    }

    async fn wait_until_healthy(address: &str) -> ApiClient {
        let api = ApiClient::at(format!("http://{address}"));
        eventually("health", async || (api.get("/health").await.0 == 200).then_some(())).await;
        api
    }

    #[tokio::test]
    async fn a_host_serves() {
        for output in outputs() {
            let folder = Folder::new();
            let address = free_address();
            let mut command = folder.command(&["-vvv", "serve", "--listen", &address]);
            let host = ChildProcess::with_stderr(command.stdout(output.try_clone().unwrap()), output);
            let sum = json!({"format": "1.0", "nodes": {"a": {"type": "Expression", "config": {"expression": "1 + 1"}}}});
            let response =
                wait_until_healthy(&address).await.post("/execute", json!({"workflow": sum})).await;
            assert_eq!(response["outputs"]["a"]["result"], 2);
            host.stop().await;
        }
    }

    mod needs_redis {
        use super::*;

        #[tokio::test]
        async fn a_worker_runs_tasks() {
            let folder = Folder::with("add.json", crate::cli::support::ADD);
            let redis = kailash_test_support::redis::RedisServer::start();
            for output in outputs() {
                let address = free_address();
                let mut command = folder.command(&["-vv", "worker", "--listen", &address]);
                let worker = ChildProcess::with_stderr(command.env("KAILASH_REDIS", redis.url()), output);
                wait_until_healthy(&address).await;
                let mut run = folder.command(&["run", "add.json", "--runtime", "distributed"]);
                let mut run =
                    ChildProcess::start(run.env("KAILASH_REDIS", redis.url()).stdout(Stdio::null()));
                assert_eq!(run.exit_code().await, Some(0), "{}", run.log());
                worker.stop().await;
            }
        }
    }

    #[tokio::test]
    async fn a_flow_and_a_run_complete() {
        // The flow logs each item that fails.
        let flow = json!({"format": "1.0", "nodes": {
            "tick": {"type": "Timer", "config": {"every": 0.01, "count": 2}},
            "divide": {"type": "Expression", "config": {"expression": "1 / (item.tick - 1)"}}},
            "connections": [{"from": "tick.ticks", "to": "divide.item", "stream": true}]});
        let folder = Folder::with("flow.json", flow.to_string());
        folder.write("add.json", crate::cli::support::ADD);
        let isolated = ["flow", "run", "flow.json", "--isolate", "process"];
        for arguments in [&["run", "add.json"][..], &isolated[..3], &isolated] {
            for output in outputs() {
                let mut command = folder.command(&[&["-vvv"], arguments].concat());
                let code = ChildProcess::with_stderr(command.stdout(Stdio::null()), output).exit_code().await;
                assert_eq!(code, Some(0), "{arguments:?}");
            }
        }
    }
}
