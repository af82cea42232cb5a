//! The node `StartRun` on a host.

use kailash_core::{
    Map,
    format::{self, Syntax},
};
use kailash_nodes::logic::RunLauncher;
use kailash_test_support::wait::Wait;
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, read_response};

async fn register(server: &TestServer, text: &str) {
    let workflows = &server.host.workflows;
    let workflow = workflows.build(format::read(text, Syntax::Yaml).unwrap()).unwrap();
    workflows.register(workflow).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_item_of_a_flow_starts_one_run() {
    let server = TestServer::new().await;
    let inspect = "{format: '2.0', name: inspect, nodes: {note: {type: Expression, config: {expression: tour}}}, \
                   inputs: {tour: {type: integer, to: note.tour}}}";
    register(&server, inspect).await;
    register(&server, kailash_nodes::examples::find("StartRun").unwrap()).await;
    let deployed = server.request(Method::PUT, "/flows/tours").json(&json!({})).send().await.unwrap();
    let (status, flow) = read_response(deployed).await;
    assert_eq!(status, StatusCode::OK, "{flow}");

    let get = async || server.get("/runs?workflow=inspect").await.1;
    let has_three = |body: &Json| body["runs"].as_array().is_some_and(|runs| runs.len() == 3);
    let listed = Wait::new("three runs").value(get, has_three).await;
    let mut tours = Vec::new();
    for run in listed["runs"].as_array().unwrap() {
        let ended = server.wait_for_status(run["run_id"].as_str().unwrap(), "completed").await;
        tours.push(ended["outputs"]["note"]["result"].as_u64());
    }
    tours.sort_unstable();
    assert_eq!(tours, [Some(1), Some(2), Some(3)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn item_that_comes_again_after_a_restart_gets_its_first_run() {
    let launch = async |server: &TestServer, key| {
        server.host.runs.downgrade().launch("note", Map::new(), key).await.unwrap()
    };
    let server = TestServer::new().await;
    register(
        &server,
        "{format: '2.0', name: note, nodes: {one: {type: Expression, config: {expression: '1'}}}}",
    )
    .await;
    let first = launch(&server, "item 1").await;
    let server = server.restarted(&[]).await;
    assert_eq!(launch(&server, "item 1").await, first);
    assert_ne!(launch(&server, "item 2").await, first);
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_does_not_start_itself() {
    let server = TestServer::new().await;
    let again = "{format: '2.0', name: again, nodes: {next: {type: StartRun, config: {workflow_name: again, inputs: {}}}}}";
    register(&server, again).await;
    let run = server.start_run("again").await;
    let ended = server.wait_for_status(&run, "failed").await;
    assert!(ended.to_string().contains("run.recursive"), "{ended}");
}
