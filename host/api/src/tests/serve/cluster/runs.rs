//! Runs on three hosts with the journals in the cluster: every host can report and control every run.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, future::join_all};
use kailash_core::{RunStatus, exec::Priority, workflow::Params};
use kailash_host_runs::runs::{Request, SubmitKey};
use kailash_test_support::{free_address, wait::Wait};
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tokio::net::TcpListener;

use crate::testing::{TestServer, inputs, listen, read_response, start_three_with};

const CLUSTER: &[&str] = &["journal.place=cluster"];

impl TestServer {
    async fn call(&self, method: Method, path: &str, body: Json) -> (StatusCode, Json) {
        self.call_with(method, path, body, None).await
    }

    async fn call_with(
        &self,
        method: Method,
        path: &str,
        body: Json,
        key: Option<&str>,
    ) -> (StatusCode, Json) {
        let mut request = self.request(method, path).json(&body);
        if let Some(key) = key {
            request = request.header("idempotency-key", key);
        }
        let response = request.send().await.unwrap();
        let status = response.status();
        let text = response.text().await.unwrap();
        (status, if text.is_empty() { Json::Null } else { serde_json::from_str(&text).unwrap() })
    }

    /// Starts a run, and retries while the cluster has no quorum to store it.
    async fn start_stored_run(&self, workflow: &Json) -> String {
        let wait = Wait::new("an accepted run");
        loop {
            let body = json!({"workflow": workflow, "mode": "async"});
            let (status, response) = self.call(Method::POST, "/execute", body).await;
            if status == StatusCode::ACCEPTED {
                return response["run_id"].as_str().unwrap().to_owned();
            }
            assert!(
                response["code"] == "journal.no_quorum" || response["code"] == "place.unreachable",
                "{response}"
            );
            wait.pause(&response).await;
        }
    }

    async fn wait_for_run(&self, run: &str, status: &str) -> Json {
        let get = async || self.call(Method::GET, &format!("/runs/{run}"), Json::Null).await.1;
        Wait::new(status).every_ms(10).value(get, |response| response["status"] == status).await
    }
}

fn single_node(kind: &str, config: &Json) -> Json {
    json!({"name": "one", "nodes": {"n": {"type": kind, "config": config}}})
}

#[tokio::test(flavor = "multi_thread")]
async fn run_can_be_queried_signalled_and_cancelled_at_any_host() {
    let data = TempDir::new().unwrap();
    let hosts = start_three_with(&data, CLUSTER).await;
    // This server never responds, so the run stays in flight until it is cancelled.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let workflow = json!({"name": "both", "nodes": {
        "busy": {"type": "HTTPRequest", "config": {"url": url}},
        "wait": {"type": "SignalWait", "config": {"signal_name": "go"}},
        "then": {"type": "Expression", "config": {"expression": "item + 1"}},
    }, "connections": [{"from": "wait.signal_data", "to": "then.item"}]});
    let run = hosts[0].start_stored_run(&workflow).await;
    assert_eq!(hosts[1].wait_for_run(&run, "running").await["workflow_id"], "both");
    let (status, response) =
        hosts[1].call(Method::POST, &format!("/runs/{run}/signal"), json!({"name": "go", "value": 6})).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{response}");
    let (status, response) = hosts[2].call(Method::POST, &format!("/runs/{run}/cancel"), Json::Null).await;
    assert_eq!((status, &response["status"]), (StatusCode::OK, &json!("cancelled")), "{response}");
    assert_eq!(response["outputs"]["then"]["result"], 7, "the signal reached the run");
    for host in &hosts {
        assert_eq!(host.wait_for_run(&run, "cancelled").await["ended"], response["ended"]);
        let (_, history) = host.call(Method::GET, &format!("/runs/{run}/history"), Json::Null).await;
        assert!(history["history"].as_array().unwrap().len() > 3, "{history}");
        let (_, listed) = host.call(Method::GET, "/runs?workflow=both", Json::Null).await;
        assert_eq!(listed["runs"][0]["run_id"], run);
    }
    let (status, _) = hosts[1].call(Method::DELETE, &format!("/runs/{run}"), Json::Null).await;
    assert_eq!(status, StatusCode::NO_CONTENT);
    for host in &hosts {
        let get = async || host.call(Method::GET, &format!("/runs/{run}"), Json::Null).await.0;
        Wait::new("the run is deleted").value(get, |status| *status == StatusCode::NOT_FOUND).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn same_key_at_all_hosts_at_once_starts_one_run() {
    let data = TempDir::new().unwrap();
    let hosts = start_three_with(&data, CLUSTER).await;
    hosts[2].start_stored_run(&single_node("Expression", &json!({"expression": "1"}))).await;
    let large = "x".repeat(400 << 10);
    let workflow = json!({"name": "keyed", "nodes": {"n": {"type": "Expression", "config": {"expression": "item|length"}}}});
    let body = json!({"workflow": workflow, "inputs": {"item": large}});
    for round in 0..3 {
        let started = std::time::Instant::now();
        let key = format!("key {round}");
        let requests = hosts
            .iter()
            .chain(&hosts)
            .map(|host| host.call_with(Method::POST, "/execute", body.clone(), Some(&key)));
        let responses = join_all(requests).await;
        for (status, response) in &responses {
            assert_eq!(*status, StatusCode::OK, "{response}");
            assert_eq!(
                (&response["run_id"], &response["outputs"]["n"]["result"]),
                (&responses[0].1["run_id"], &json!(400 << 10))
            );
        }
        println!("responses after {:?}", started.elapsed());
        let other = json!({"workflow": workflow, "inputs": {"item": "y"}});
        for host in &hosts {
            let (status, response) =
                host.call_with(Method::POST, "/execute", other.clone(), Some(&key)).await;
            assert_eq!(
                (status, &response["code"]),
                (StatusCode::CONFLICT, &json!("submit.key")),
                "{response}"
            );
        }
    }
    let (_, listed) = hosts[0].call(Method::GET, "/runs?workflow=keyed", Json::Null).await;
    assert_eq!(listed["runs"].as_array().unwrap().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_key_gets_its_run_even_if_the_first_request_is_dropped() {
    let server = TestServer::with(&["journal.place=cluster"]).await;
    let workflow = server.host.workflows.newest("count").unwrap().workflow;
    let execute = async |key: &str| {
        let mut params = Params::new();
        params.set_everywhere("x", 1);
        let request = Request {
            workflow: workflow.clone(),
            version: 1,
            params,
            priority: Priority::Normal,
            key: Some(SubmitKey::new("count", key, b"")),
            listened: false,
            parent: None,
        };
        server.host.runs.execute(request).await.unwrap().ended.status
    };
    assert_eq!(execute("first").await, RunStatus::Completed);
    for key in ["a", "b", "c"] {
        assert_eq!(execute(key).now_or_never(), None, "the cluster has not responded yet");
        assert_eq!(execute(key).await, RunStatus::Completed);
    }
    assert_eq!(server.probe.calls(), 4, "each ran once");
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_key_is_released_if_the_journal_is_full() {
    let server = TestServer::with(&["journal.place=cluster", "journal.cluster_bytes=20000"]).await;
    let execute = async |length: usize| {
        let wait = Wait::new("the key is released").within(Duration::from_secs(5)).every_ms(10);
        loop {
            let request =
                server.request(Method::POST, "/workflows/count/execute").header("idempotency-key", "k");
            let (_, response) =
                read_response(request.json(&inputs("x".repeat(length))).send().await.unwrap()).await;
            if response["code"] != "submit.key" {
                return response;
            }
            wait.pause(&response).await;
        }
    };
    // One value is stored inline in a record, the other separately.
    for length in [30_000, 300_000] {
        let response = execute(length).await;
        assert_eq!(response["code"], "journal.full", "{response}");
    }
    let response = execute(1).await;
    assert_eq!(response["status"], "completed", "{response}");
    let (_, listed) = server.get("/runs").await;
    assert_eq!(listed["runs"].as_array().unwrap().len(), 1, "the rejected runs left no journal: {listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn journals_are_bounded_and_out_of_reach_of_clients() {
    let data = TempDir::new().unwrap();
    let hosts = start_three_with(
        &data,
        &["journal.place=cluster", "journal.cluster_bytes=60000", "journal.keep_runs=1000"],
    )
    .await;
    let workflow = single_node("SignalWait", &json!({"signal_name": "go"}));
    let run = hosts[0].start_stored_run(&workflow).await;
    let refused = loop {
        let (status, response) =
            hosts[0].call(Method::POST, "/execute", json!({"workflow": workflow, "mode": "async"})).await;
        if status != StatusCode::ACCEPTED {
            break (status, response["code"].clone());
        }
    };
    assert_eq!(refused, (StatusCode::TOO_MANY_REQUESTS, json!("journal.full")));
    let (status, response) = hosts[1].call(Method::PUT, "/cluster/map/mode", json!({"value": "night"})).await;
    assert_eq!(status, StatusCode::OK, "coordination still works: {response}");
    let (status, response) =
        hosts[2].call(Method::POST, &format!("/runs/{run}/signal"), json!({"name": "go"})).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "existing runs still work: {response}");
    hosts[1].wait_for_run(&run, "completed").await;
    let (_, map) = hosts[1].call(Method::GET, "/cluster/map", Json::Null).await;
    let keys: Vec<&str> =
        map["entries"].as_array().unwrap().iter().map(|entry| entry["key"].as_str().unwrap()).collect();
    assert!(keys.iter().all(|key| *key == "mode" || key.starts_with("lifecycle/")), "{keys:?}");
    let (status, response) =
        hosts[1].call(Method::POST, "/cluster/leases/driver%2Fx", json!({"holder": "x", "ttl_s": 1})).await;
    assert_eq!(
        (status, &response["code"]),
        (StatusCode::UNPROCESSABLE_ENTITY, &json!("cluster.reserved")),
        "{response}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn run_that_one_release_cannot_resume_is_left_to_another() {
    let first = free_address();
    let settings = |id: &str, address: &str| {
        let mut list = vec!["journal.place=cluster".to_owned(), format!("identity.id={id}"), listen(address)];
        if address != first {
            list.push(format!("cluster.join=[\"{first}\"]"));
        }
        list
    };
    async fn start_server<const VERSION: u32>(settings: Vec<String>) -> TestServer {
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        TestServer::with_data::<VERSION>(Arc::new(TempDir::new().unwrap()), &settings).await
    }
    let old = start_server::<1>(settings("old", &first)).await;
    let new = start_server::<2>(settings("new", &free_address())).await;
    let other = start_server::<1>(settings("other", &free_address())).await;
    let run = old.start_run("aging").await;
    old.wait_for_status(&run, "suspended").await;
    let signal = format!("/runs/{run}/signal");
    while new.get(&format!("/runs/{run}")).await.1["status"] != "suspended" {}
    for _ in 0..2 {
        let (status, response) = new.post(&signal, &json!({"name": "go"})).await;
        assert_eq!((status, &response["code"]), (StatusCode::CONFLICT, &json!("run.versions")), "{response}");
    }
    assert_eq!(other.post(&signal, &json!({"name": "go"})).await.0, StatusCode::NO_CONTENT);
    // The run now waits for the next signal. A host that cannot resume it can still cancel it.
    let (status, response) = new.post(&format!("/runs/{run}/cancel"), &Json::Null).await;
    assert_eq!((status, &response["status"]), (StatusCode::OK, &json!("cancelled")), "{response}");
    old.wait_for_status(&run, "cancelled").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ended_runs_over_the_limit_are_deleted_on_all_hosts() {
    let data = TempDir::new().unwrap();
    let hosts = start_three_with(&data, &["journal.place=cluster", "journal.keep_runs=3"]).await;
    let mut runs = Vec::new();
    for index in 0..9 {
        runs.push(
            hosts[index % 3].start_stored_run(&single_node("Expression", &json!({"expression": "1"}))).await,
        );
        hosts[index % 3].wait_for_run(&runs[index], "completed").await;
    }
    runs.reverse();
    for host in &hosts {
        let list =
            async || host.call(Method::GET, "/runs", Json::Null).await.1["runs"].as_array().unwrap().clone();
        let listed =
            Wait::new("old runs are deleted").every_ms(50).value(list, |listed| listed.len() <= 3).await;
        let listed: Vec<_> = listed.iter().map(|run| run["run_id"].clone()).collect();
        assert_eq!(listed.len(), 3, "retention deletes no more runs than necessary");
        assert_eq!(listed, runs[..3], "the newest runs are retained");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn run_starts_and_resumes_only_on_a_host_that_satisfies_its_rules() {
    let data = TempDir::new().unwrap();
    let hosts = start_three_with(&data, &[CLUSTER[0], "identity.zones=['eu', 'of-{id}']"]).await;
    let mut workflow = single_node("SignalWait", &json!({"signal_name": "go"}));
    workflow["format"] = "1.1".into();
    workflow["place"] = json!({"*": {"hosts": ["edge-1", "edge-3"], "zones": "eu"}});
    let run = hosts[0].start_stored_run(&workflow).await;
    for workflow in [&workflow, &single_node("Workflow", &json!({"workflow": workflow}))] {
        let body = json!({"workflow": workflow, "mode": "async"});
        let execute = async || hosts[1].call(Method::POST, "/execute", body.clone()).await;
        Wait::new("a forwarded run").value(execute, |(status, _)| *status == StatusCode::ACCEPTED).await;
    }

    let path = format!("/runs/{run}/signal");
    hosts[1].wait_for_run(&run, "suspended").await;
    let (_, refusal) = hosts[1].call(Method::POST, &path, json!({"name": "go"})).await;
    assert_eq!(refusal["code"], "place.rejected", "{refusal}");
    let (status, response) = hosts[2].call(Method::POST, &path, json!({"name": "go"})).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{response}");
    hosts[1].wait_for_run(&run, "completed").await;

    // The other members would store the journal.
    workflow["place"] = json!({"*": {"zones": "of-edge-1"}});
    let (_, refusal) =
        hosts[0].call(Method::POST, "/execute", json!({"workflow": workflow, "mode": "async"})).await;
    assert!(refusal["hint"].as_str().is_some_and(|hint| hint.contains("journal.storage")), "{refusal}");
    let (_, required) =
        hosts[0].call(Method::GET, "/cluster/map?prefix=lifecycle/required/", json!({})).await;
    let keys: Vec<_> = required["entries"].as_array().unwrap().iter().map(|entry| &entry["key"]).collect();
    assert_eq!(keys, ["lifecycle/required/zone/eu"], "only the run that started restricts new members");
}
