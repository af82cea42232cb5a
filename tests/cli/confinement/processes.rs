//! Node types, Python, and the processes that run nodes beside the host.

use std::time::Duration;

use reqwest::Method;
use serde_json::json;

use super::{Host, Server, denied, folder, one, outputs};
use crate::{
    redis::{Redis, Working},
    support::Said,
};

#[tokio::test]
async fn a_type_that_is_not_listed_is_refused_wherever_it_stands() {
    let host = Host::with("[nodes]\ntypes = ['Expression', 'WorkflowNode', 'ForEach', 'SagaCoordinator']");
    let saga = |action| one("SagaCoordinator", &json!({"steps": [{"id": "a", "action": action}]}));
    let config = json!({"code": "result = 1"});
    let python = one("PythonCode", &config);
    for document in [
        one("Workflow", &json!({"workflow": python})),
        one("ForEach", &json!({"workflow": python, "item": "n.x", "output": "n.result"})),
        saga(json!({"type": "PythonCode", "config": config})),
        json!({"nodes": {"n": {"node_type": "PythonCodeNode", "config": config}}, "connections": []}),
        python,
    ] {
        denied(
            host.register("w", &document).await,
            "policy.type",
            "`PythonCode` is not listed in `nodes.types`",
        );
    }
    let (status, answer) =
        host.register("w", &saga(json!({"type": "Expression", "config": {"expression": "1"}}))).await;
    assert_eq!(status, 201, "{answer}");
    assert_eq!(host.execute("w", json!({})).await.0, 200);
}

#[tokio::test]
async fn python_keeps_to_the_sandbox_and_the_limits() {
    let host = Host::with(
        "[nodes]\nenv = ['SHOP_TOKEN']\n[nodes.python]\nmax_processes = 1\nmemory_mb = 200\ntimeout_s = 2",
    );
    let run = |code: &str| host.run("PythonCode", json!({"code": code, "timeout": 600}), json!({}));
    let trusted = json!({"code": "result = 1", "sandbox_mode": "trusted"});
    denied(host.register("w", &one("PythonCode", &trusted)).await, "policy.python", "nodes.trusted_python");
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
    let host = Host::with("[nodes]\ntrusted_python = true");
    assert_eq!(outputs(host.run("PythonCode", trusted, json!({})).await)["result"], 1);
}

#[tokio::test]
async fn flows_are_confined_also_in_processes_of_their_own() {
    let host = Host::with("folder = 'out'\n[nodes]\nwrite = ['out']");
    let ticks = json!({"format": "1.0", "nodes": {
        "tick": {"type": "Timer", "config": {"every": 0.01}}, "log": {"type": "JSONLinesLog"},
    }, "connections": [{"from": "tick.ticks", "to": "log.data", "stream": true}]});
    for (name, isolate) in [("here", json!(null)), ("apart", json!("process"))] {
        for (name, log) in [(name.to_owned(), name), (format!("{name}-denied"), "../outside/log")] {
            assert_eq!(host.register(&name, &ticks).await.0, 201);
            let (path, wanted) =
                (format!("/flows/{name}"), json!({"parameters": {"folder": log}, "isolate": isolate}));
            let mut state = host.ask(Method::PUT, &path, Some(&wanted)).await.1.to_string();
            let is_done = |state: &str| match name == log {
                true => host.folder.path("out").join(log).exists(),
                false => state.contains("nodes.write"),
            };
            for _ in 0..1000 {
                if is_done(&state) {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
                state = host.get(&path).await.to_string();
            }
            assert!(is_done(&state), "{name}: {state}\n{}", host.log.lock().unwrap());
            host.ask(Method::DELETE, &path, None).await;
        }
    }
    assert!(!host.folder.path("outside/log").exists());
    let spread = json!({"parameters": {"folder": "log"}, "hosts": {"tick": Server::start().url("")}, "secret": "s".repeat(32)});
    denied(host.ask(Method::PUT, "/flows/here", Some(&spread)).await, "policy.host", "nodes.hosts");
}

#[test]
fn a_worker_is_confined_by_its_own_config() {
    let (folder, redis) = (folder("[nodes]\nread = ['in']\ntypes = ['TextReader']"), Redis::start());
    let _worker = Working::start(&folder, &redis, &["--config", "host.toml"]);
    let run = |kind: &str, config| {
        folder.write("f.json", one(kind, &config).to_string());
        let mut command = folder.command(&["run", "f.json", "--runtime", "distributed", "--json"]);
        Said::of(command.env("KAILASH_REDIS", redis.url()).output().unwrap())
    };
    assert_eq!(run("TextReader", json!({"file_path": "in/a.txt"})).json()["results"]["n"]["text"], "inside");
    for (kind, path, setting) in
        [("TextReader", "outside/a.txt", "nodes.read"), ("FileReader", "in/a.txt", "nodes.types")]
    {
        let said = run(kind, json!({"file_path": path}));
        assert!(said.code == 1 && said.out.contains(setting), "{said:?}");
    }
    let said =
        folder.kailash(&["serve", "--check", "--config", "host.toml", "--set", "runs.runtime=distributed"]);
    assert!(said.err.contains("warning[nodes.workers]"), "{said:?}");
    folder.write("open.toml", "");
    let said = folder.kailash(&["worker", "--config", "open.toml"]);
    assert!(said.code == 2 && said.err.contains("no section `[nodes]`"), "{said:?}");
}

#[tokio::test]
async fn an_embedded_host_refuses_services_that_ignore_the_section() {
    let folder = crate::support::Folder::new();
    let text = format!("[host]\ndata = '{}'\n[nodes]", folder.path("data").display());
    let config = kailash::host::config::Layers::new().text(&text).unwrap().config().unwrap();
    let started =
        kailash::host::Host::with(config, kailash::Registry::new(), kailash::Services::default()).await;
    assert_eq!(started.err().unwrap().place(), Some("nodes"));
}
