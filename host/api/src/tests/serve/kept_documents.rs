//! A run keeps the documents with which it began, whatever happens to their files. A deployment reads them again.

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

#[tokio::test(flavor = "multi_thread")]
async fn deployment_after_the_edit_of_a_file_is_a_new_version() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("steps.json");
    let server = TestServer::new().await;
    fs::write(&file, steps("book", "before")).unwrap();
    deploy(&server, folder.path()).await;
    deploy(&server, folder.path()).await;
    assert_eq!(server.get("/workflows/order").await.1["version"], 1);

    fs::write(&file, steps("book", "after")).unwrap();
    deploy(&server, folder.path()).await;

    let run = waiting_run(&server).await;
    assert_eq!(answer_of(&server, &run).await, "after");
}

#[tokio::test(flavor = "multi_thread")]
async fn older_version_does_not_stand_in_for_one_that_no_longer_loads() {
    let folder = tempfile::tempdir().unwrap();
    let server = TestServer::new().await;
    let count = json!({"type": "Count", "config": {"x": 1}});
    let first = json!({"format": "2.0", "name": "order", "nodes": {"book": count}});
    server.succeed(Method::PUT, "/workflows/order", &first).await;
    fs::write(folder.path().join("steps.json"), steps("book", "second")).unwrap();
    deploy(&server, folder.path()).await;

    folder.close().unwrap();
    let server = server.restarted(&[]).await;

    assert_eq!(server.post("/workflows/order/execute", &json!({})).await.1["code"], "workflow.unusable");
    assert_eq!(server.probe.calls(), 0);

    assert_eq!(server.succeed(Method::PUT, "/workflows/order", &first).await["version"], 3);
    assert_eq!(server.post("/workflows/order/execute", &json!({})).await.1["status"], "completed");
}
