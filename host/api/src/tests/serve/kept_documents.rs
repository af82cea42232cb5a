//! A run keeps the documents with which it began, whatever happens to their files.

use std::{fs, path::Path};

use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::testing::TestServer;

/// Returns a document that counts a call in the node `first`, and then waits for the signal `go`.
fn steps(first: &str, answer: &str) -> String {
    let nodes = json!({
        first: {"type": "Count", "config": {"x": 1}},
        "wait": {"type": "SignalWait", "after": first, "config": {"signal_name": "go"}},
        "answer": {"type": "Template", "after": "wait", "config": {"template": answer}},
    });
    json!({"format": "2.0", "outputs": {"answer": {"from": "answer"}}, "nodes": nodes}).to_string()
}

/// Deploys `order`, whose file `middle.json`, in the dialect of the SDK's builder, names the file `steps.json`.
async fn deploy(server: &TestServer, folder: &Path) {
    let nested = |file: &str, output: &str| {
        let config = json!({"workflow_file": folder.join(file), "output_mapping": {"answer": output}});
        json!({"type": "Workflow", "config": config})
    };
    let middle = json!({"nodes": {"steps": nested("steps.json", "answer")}});
    fs::write(folder.join("middle.json"), middle.to_string()).unwrap();

    let order =
        json!({"format": "2.0", "name": "order", "nodes": {"all": nested("middle.json", "steps.answer")}});
    server.succeed(Method::PUT, "/workflows/order", &order).await;
}

async fn waiting_run(server: &TestServer) -> String {
    let run = server.start_run("order").await;
    server.wait_for_status(&run, "suspended").await;
    run
}

async fn answer_of(server: &TestServer, run: &str) -> Json {
    server.succeed(Method::POST, &format!("/runs/{run}/signal"), &json!({"name": "go"})).await;
    server.wait_for_status(run, "completed").await["outputs"]["all"]["answer"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_runs_outlast_the_edit_and_the_removal_of_their_files() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("steps.json");
    let server = TestServer::new().await;
    fs::write(&file, steps("book", "before")).unwrap();
    deploy(&server, folder.path()).await;
    let first = waiting_run(&server).await;

    fs::write(&file, steps("book_order", "after")).unwrap();
    let server = server.restarted(&[]).await;

    assert_eq!(answer_of(&server, &first).await, "before");
    assert_eq!(server.probe.calls(), 0, "the renamed node does not run again");

    let second = waiting_run(&server).await;
    folder.close().unwrap();
    let server = server.restarted(&[]).await;

    assert_eq!(answer_of(&server, &second).await, "after");
    assert_eq!(server.probe.calls(), 0);
}
