//! `kailash worker` and distributed runs.

use std::{io::Write, net::TcpListener, path::Path, process::Stdio};

use kailash_test_support::redis::RedisServer;
use serde_json::{Value, json};

use crate::cli::{
    redis::WorkerProcess,
    support::{CommandOutput, Folder},
};

/// A folder that has the examples and their data.
fn examples() -> Folder {
    let folder = Folder::new();
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples");
    std::os::unix::fs::symlink(examples, folder.path("examples")).unwrap();
    folder
}

/// Runs a workflow on the workers of `redis`.
fn run(folder: &Folder, redis: &RedisServer, arguments: &[&str]) -> CommandOutput {
    let arguments = [&["run", "--runtime", "distributed", "--json"], arguments].concat();
    CommandOutput::from_output(folder.command(&arguments).env("KAILASH_REDIS", redis.url()).output().unwrap())
}

/// Runs a command that queries or manages the workers of `redis`.
fn query(folder: &Folder, redis: &RedisServer, arguments: &[&str]) -> CommandOutput {
    CommandOutput::from_output(folder.command(arguments).env("KAILASH_REDIS", redis.url()).output().unwrap())
}

#[test]
fn run_without_a_redis_url_or_server_is_rejected() {
    let folder = Folder::with("f.json", crate::cli::support::ADD);
    let output = folder.kailash(&["run", "f.json", "--runtime", "distributed", "--json"]);
    assert_eq!((output.code, output.codes()), (2, vec!["broker.none".to_owned()]));
    let missing_url = format!("redis+unix://{}?user=ada&pass=hunter2", folder.path("none").display());
    for arguments in [&["run", "f.json", "--runtime", "distributed"][..], &["worker"]] {
        let output = CommandOutput::from_output(
            folder.command(arguments).env("KAILASH_REDIS", &missing_url).output().unwrap(),
        );
        assert_eq!(output.code, 2, "{output:?}");
        assert!(output.err.contains("broker.unreachable") && !output.err.contains("hunter2"), "{output:?}");
    }
}

mod needs_redis {
    use super::*;

    #[test]
    fn an_error_status_for_an_item_fails_on_a_worker_too() {
        let folder = crate::cli::flow_failures::failing_posts("");
        let redis = RedisServer::start();
        let _worker = WorkerProcess::start(&folder, &redis, &[]);
        let output = run(&folder, &redis, &["posts.yaml"]);
        assert!(output.code == 1 && output.out.contains("http.status"), "{output:?}");
    }

    #[test]
    fn run_on_two_workers_matches_a_local_run() {
        let folder = examples();
        let redis = RedisServer::start();
        let workers = [(); 2].map(|()| WorkerProcess::start(&folder, &redis, &["--concurrency", "1"]));
        let file = "examples/many_sensors/workflow.yaml";
        let distributed = run(&folder, &redis, &[file]);
        let local = folder.kailash(&["run", file, "--json"]);
        assert_eq!((distributed.code, local.code), (0, 0), "{distributed:?}");
        assert_eq!(distributed.json()["results"], local.json()["results"]);
        for worker in workers {
            assert_eq!(worker.stop(), Some(0));
        }
        assert_eq!(
            redis.query::<Vec<String>>("KEYS kailash:replies:*").join("\n"),
            "",
            "the driver deletes its reply keys"
        );
    }

    #[test]
    fn node_that_requires_a_capability_runs_on_a_worker_that_has_it() {
        let redis = RedisServer::start();
        let [usual, gpu] = ["usual", "gpu"].map(|name| Folder::with("place.txt", name));
        let _usual = WorkerProcess::start(&usual, &redis, &[]);
        let _gpu = WorkerProcess::start(&gpu, &redis, &["--queues", "other", "--capabilities", "gpu"]);
        let node = |capability| json!({"type": "TextReader", "config": {"file_path": "place.txt"}, "capability": capability});
        let document =
            json!({"format": "1.0", "nodes": {"near": node(Value::Null), "far": node("gpu".into())}});
        let output = run(&Folder::with("f.json", document.to_string()), &redis, &["f.json"]);
        assert_eq!(
            output.json()["results"],
            json!({"near": {"text": "usual"}, "far": {"text": "gpu"}}),
            "{output:?}"
        );
    }

    #[test]
    fn error_status_on_a_worker_fails_the_run_unless_the_workflow_reads_it() {
        let url = crate::cli::flow_failures::failing_server();
        let mut document =
            json!({"format": "2.0", "nodes": {"get": {"type": "HTTPRequest", "config": {"url": url}}}});
        let folder = Folder::with("unread.json", document.to_string());
        document["outputs"] = json!({"status": "get.status_code"});
        folder.write("read.json", document.to_string());
        let redis = RedisServer::start();
        let _worker = WorkerProcess::start(&folder, &redis, &[]);

        assert_eq!(run(&folder, &redis, &["unread.json"]).codes(), ["http.status"]);
        assert_eq!(run(&folder, &redis, &["read.json"]).code, 0);
    }

    #[test]
    fn run_on_a_queue_without_workers_is_rejected_and_workers_are_listed() {
        let folder = Folder::with("f.json", crate::cli::support::ADD);
        let redis = RedisServer::start();
        let _worker = WorkerProcess::start(&folder, &redis, &["--queues", "images:2"]);
        while query(&folder, &redis, &["workers", "--json"]).json() == json!([]) {}
        let listed = query(&folder, &redis, &["workers", "--json"]).json();
        assert_eq!(listed[0]["queues"], json!([{"name": "images", "concurrency": 2}]));
        assert_eq!(listed[0]["types"]["TextReader"], 1);
        let output = run(&folder, &redis, &["f.json"]);
        assert_eq!((output.code, output.codes()), (2, vec!["worker.none_knows".to_owned()]));
        assert_eq!(run(&folder, &redis, &["f.json", "--queue", "images"]).code, 0);
    }

    #[test]
    fn task_that_loses_three_workers_becomes_a_dead_letter_and_can_be_retried() {
        let redis = RedisServer::start();
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", server.local_addr().unwrap());
        let document = json!({"format": "1.0", "nodes": {"get": {"type": "HTTPRequest", "config": {"url": url, "idempotent": true}}}});
        let folder = Folder::with("f.json", document.to_string());
        let start_worker = || WorkerProcess::start(&folder, &redis, &["--lease", "0.3"]);
        let mut worker = start_worker();
        let mut command = folder.command(&["run", "--runtime", "distributed", "--json", "f.json"]);
        let driver = command.env("KAILASH_REDIS", redis.url()).stdout(Stdio::piped()).spawn().unwrap();
        for _ in 0..3 {
            // Once the worker runs the task, replacing the worker kills it.
            let connection = server.accept().unwrap();
            worker = start_worker();
            drop(connection);
        }
        let output = CommandOutput::from_output(driver.wait_with_output().unwrap());
        assert_eq!((output.code, output.codes()), (1, vec!["task.poison".to_owned()]));

        let dead_letters = query(&folder, &redis, &["dlq", "list", "--json"]).json();
        let dead_letter = &dead_letters[0];
        assert_eq!(
            (&dead_letter["unit"], &dead_letter["node_type"], &dead_letter["workers"]),
            (&json!("get"), &json!("HTTPRequest"), &json!(3))
        );
        let id = dead_letter["id"].as_str().unwrap();
        assert_eq!(query(&folder, &redis, &["dlq", "show", id]).json()["task"]["config"]["url"], url);
        assert_eq!(query(&folder, &redis, &["dlq", "retry", id]).code, 0);
        let (mut client, _) = server.accept().unwrap();
        client.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").unwrap();
        let dropped = query(&folder, &redis, &["dlq", "drop", id]);
        assert!(dropped.code == 2 && dropped.err.contains("letter.missing"), "{dropped:?}");
        worker.stop();
        let queue = &query(&folder, &redis, &["queues", "--json"]).json()[0];
        assert_eq!(
            (&queue["name"], &queue["waiting"], &queue["under_way"]),
            (&json!("default"), &json!(0), &json!(0))
        );
    }
}
