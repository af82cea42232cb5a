//! Confinement of node types, of Python, and of the processes that run nodes outside the host.

use kailash_test_support::{redis::RedisServer, wait::Wait};
use reqwest::Method;
use serde_json::json;

use super::{RecordingServer, assert_denied, folder, outputs, run_node, single_node, start_host};
use crate::cli::{redis::WorkerProcess, support::CommandOutput};

#[tokio::test]
async fn migrations_must_be_listed_under_a_policy() {
    let document = single_node("EdgeMigration", &json!({"operation": "get_metrics"}));
    let host = start_host("[nodes]");
    assert_denied(host.register("w", &document).await, "policy.type", "`EdgeMigration` is not listed");
    let host = start_host("[nodes]\ntypes = ['EdgeMigration']");
    assert_eq!(host.register("w", &document).await.0, 201);
}

#[tokio::test]
async fn programs_interpreters_and_code_of_nodes_must_be_listed() {
    let program = |name: &str| single_node("Program", &json!({"command": [name, "-c", "true"]}));
    let host = start_host("[nodes]\nprograms = ['sh']\nread = ['in']");
    assert_denied(host.register("w", &program("sh")).await, "policy.type", "`Program` is not listed");
    for (config, code, part) in [
        (json!({"path": "outside"}), "policy.file", "nodes.read"),
        (json!({"path": "in", "models": ["outside/a.txt"]}), "policy.file", "nodes.read"),
        (json!({"path": "in", "venv": "in"}), "policy.program", "nodes.programs"),
        (json!({"path": "in", "sandbox_mode": "trusted"}), "policy.python", "nodes.trusted_python"),
        (json!({"path": "in", "environment": {"A": "env:OTHER_TOKEN"}}), "policy.env", "nodes.env"),
    ] {
        assert_denied(host.register("w", &single_node("Python", &config)).await, code, part);
    }
    let host = start_host("[nodes]\nprograms = ['sh']\ntypes = ['Program']");
    assert_denied(host.register("w", &program("env")).await, "policy.program", "nodes.programs");
    assert_eq!(host.register("w", &program("sh")).await.0, 201);
}

#[tokio::test]
async fn unlisted_type_is_rejected_at_any_nesting_level() {
    let host = start_host("[nodes]\ntypes = ['Expression', 'WorkflowNode', 'ForEach', 'SagaCoordinator']");
    let saga = |action| single_node("SagaCoordinator", &json!({"steps": [{"id": "a", "action": action}]}));
    let config = json!({"code": "result = 1"});
    let python = single_node("PythonCode", &config);
    for document in [
        single_node("Workflow", &json!({"workflow": python})),
        single_node("ForEach", &json!({"workflow": python, "item": "n.x", "output": "n.result"})),
        saga(json!({"type": "PythonCode", "config": config})),
        json!({"nodes": {"n": {"node_type": "PythonCodeNode", "config": config}}, "connections": []}),
        python,
    ] {
        assert_denied(
            host.register("w", &document).await,
            "policy.type",
            "`PythonCode` is not listed in `nodes.types`",
        );
    }
    let (status, response) =
        host.register("w", &saga(json!({"type": "Expression", "config": {"expression": "1"}}))).await;
    assert_eq!(status, 201, "{response}");
    assert_eq!(host.execute("w", json!({})).await.0, 200);
}

#[tokio::test]
async fn python_obeys_the_sandbox_and_the_limits() {
    let host = start_host(
        "[nodes]\nenv = ['SHOP_TOKEN']\n[nodes.python]\nmax_processes = 1\nmemory_mb = 200\ntimeout_s = 2",
    );
    let run = |code: &str| run_node(&host, "PythonCode", json!({"code": code, "timeout": 2}), json!({}));
    let trusted = json!({"code": "result = 1", "sandbox_mode": "trusted"});
    assert_denied(
        host.register("w", &single_node("PythonCode", &trusted)).await,
        "policy.python",
        "nodes.trusted_python",
    );
    for node_type in ["PythonCode", "AsyncPythonCode"] {
        let patient = single_node(node_type, &json!({"code": "result = 1", "timeout": "10m"}));
        assert_denied(host.register("w", &patient).await, "policy.python", "nodes.python.timeout_s");
    }
    let pid = "import os, time\ntime.sleep(0.2)\nresult = [os.getpid(), 'SHOP_TOKEN' in os.environ]";
    let (first, second) = tokio::join!(run(pid), run(pid));
    let first = outputs(first);
    assert_eq!((&first["result"][1], &first), (&json!(false), &outputs(second)));
    assert_eq!(run("result = len(bytearray(300 << 20))").await.1["code"], "python.memory");
    let (_, slow) = run("import time\ntime.sleep(20)\nresult = 1").await;
    assert!(
        slow["code"] == "python.timeout" && slow.to_string().contains("nodes.python.timeout_s"),
        "{slow}"
    );
    let host = start_host("[nodes]\ntrusted_python = true");
    assert_eq!(outputs(run_node(&host, "PythonCode", trusted, json!({})).await)["result"], 1);
}

#[tokio::test]
async fn flows_are_confined_in_isolated_processes_too() {
    let host = start_host("folder = 'out'\n[nodes]\nwrite = ['out']");
    let ticks = json!({"format": "1.0", "nodes": {
        "tick": {"type": "Timer", "config": {"every": 0.01}}, "log": {"type": "JSONLinesLog"},
    }, "connections": [{"from": "tick.ticks", "to": "log.data", "stream": true}]});
    for (name, isolate) in [("here", json!(null)), ("apart", json!("process"))] {
        for (name, log) in [(name.to_owned(), name), (format!("{name}-denied"), "../outside/log")] {
            assert_eq!(host.register(&name, &ticks).await.0, 201);
            let path = format!("/flows/{name}");
            let request = json!({"parameters": {"folder": log}, "isolate": isolate});
            let mut state = host.send(Method::PUT, &path, Some(&request)).await.1.to_string();
            let is_done = |state: &str| match name == log {
                true => host.folder.path("out").join(log).exists(),
                false => state.contains("nodes.write"),
            };
            let wait = Wait::new(&name).logs(|| host.log());
            while !is_done(&state) {
                wait.pause(&state).await;
                state = host.get(&path).await.to_string();
            }
            host.send(Method::DELETE, &path, None).await;
        }
    }
    assert!(!host.folder.path("outside/log").exists());
    let spread = json!({"parameters": {"folder": "log"}, "hosts": {"tick": RecordingServer::start().url("")}, "secret": "s".repeat(32)});
    assert_denied(host.send(Method::PUT, "/flows/here", Some(&spread)).await, "policy.host", "nodes.hosts");
}

#[tokio::test]
async fn embedded_host_rejects_services_that_ignore_the_nodes_section() {
    let folder = crate::cli::support::Folder::new();
    let text = format!("[host]\ndata = '{}'\n[nodes]", folder.path("data").display());
    let config = kailash::host::config::Layers::new().text(&text).unwrap().config().unwrap();
    let started =
        kailash::host::Host::with(config, kailash::Registry::new(), kailash::Services::default()).await;
    assert_eq!(started.err().unwrap().place(), Some("nodes"));
}

mod needs_redis {
    use super::*;

    #[test]
    fn a_worker_is_confined_by_its_own_config() {
        let folder = folder("[nodes]\nread = ['in']\ntypes = ['TextReader']");
        let redis = RedisServer::start();
        let _worker = WorkerProcess::start(&folder, &redis, &["--config", "host.toml"]);
        let run = |kind: &str, config| {
            folder.write("f.json", single_node(kind, &config).to_string());
            let mut command = folder.command(&["run", "f.json", "--runtime", "distributed", "--json"]);
            CommandOutput::from_output(command.env("KAILASH_REDIS", redis.url()).output().unwrap())
        };
        assert_eq!(
            run("TextReader", json!({"file_path": "in/a.txt"})).json()["results"]["n"]["text"],
            "inside"
        );
        for (kind, path, setting) in
            [("TextReader", "outside/a.txt", "nodes.read"), ("FileReader", "in/a.txt", "nodes.types")]
        {
            let output = run(kind, json!({"file_path": path}));
            assert!(output.code == 1 && output.out.contains(setting), "{output:?}");
        }
        let output = folder.kailash(&[
            "serve",
            "--check",
            "--config",
            "host.toml",
            "--set",
            "runs.runtime=distributed",
        ]);
        assert!(output.err.contains("warning[nodes.workers]"), "{output:?}");
        folder.write("open.toml", "");
        let output = folder.kailash(&["worker", "--config", "open.toml"]);
        assert!(output.code == 2 && output.err.contains("no section `[nodes]`"), "{output:?}");
    }
}
