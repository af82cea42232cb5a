//! Cancelling and terminating sagas on a host, over HTTP.

use kailash_host_api::testing::{TestServer, start_three_with};
use kailash_test_support::wait::Wait;
use reqwest::StatusCode;
use serde_json::{Value as Json, json};

fn wait_for(signal: &str) -> Json {
    json!({"type": "SignalWait", "config": {"signal_name": signal}})
}

fn constant() -> Json {
    json!({"type": "Expression", "config": {"expression": "1"}})
}

/// Starts a saga whose first step has `compensation`, and waits until its second step has suspended it.
async fn suspended_saga(server: &TestServer, compensation: Json) -> String {
    let steps = json!([
        {"id": "hold", "action": constant(), "compensation": compensation},
        {"id": "approve", "action": wait_for("approve")},
    ]);
    let workflow =
        json!({"name": "order", "nodes": {"saga": {"type": "SagaCoordinator", "config": {"steps": steps}}}});
    let request = json!({"workflow": workflow, "mode": "async"});

    // A new cluster accepts runs only when it has a quorum.
    let submit = async || server.post("/execute", &request).await;
    let wait = Wait::new("an accepted run");
    let (_, accepted) = wait.value(submit, |(status, _)| *status == StatusCode::ACCEPTED).await;
    let run = accepted["run_id"].as_str().expect("an id").to_owned();
    server.wait_for_status(&run, "suspended").await;
    run
}

/// Cancels `run` with `query`, and returns the response.
async fn cancel(server: &TestServer, run: &str, query: &str) -> Json {
    let (status, response) = server.post(&format!("/runs/{run}/cancel{query}"), &json!({})).await;
    assert_eq!(status, StatusCode::OK, "{response}");
    response
}

fn has_compensated(response: &Json) -> bool {
    response["errors"].to_string().contains("compensated: hold")
}

#[tokio::test(flavor = "multi_thread")]
async fn compensation_that_waits_goes_on_after_a_restart() {
    let server = TestServer::new().await;
    let run = suspended_saga(&server, wait_for("refunded")).await;

    let response = cancel(&server, &run, "").await;
    assert_eq!(response["status"], "suspended");
    assert_eq!(response["waits"]["signals"], json!(["refunded"]));

    let server = server.restarted(&[]).await;
    server.post(&format!("/runs/{run}/signal"), &json!({"name": "refunded"})).await;
    let response = server.wait_for_status(&run, "cancelled").await;
    assert!(has_compensated(&response), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn saga_that_cannot_resume_is_terminated_but_not_cancelled() {
    let server = TestServer::new().await;
    let run = suspended_saga(&server, json!({"type": "Aging"})).await;
    let server = server.restarted_with_version::<2>(&[]).await;

    let (status, refusal) = server.post(&format!("/runs/{run}/cancel"), &json!({})).await;
    assert_eq!(status, StatusCode::CONFLICT);
    assert_eq!(refusal["code"], "run.versions");

    assert_eq!(cancel(&server, &run, "?terminate=true").await["status"], "cancelled");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_member_cancels_or_terminates_a_saga() {
    let data = tempfile::tempdir().expect("a folder");
    let hosts = start_three_with(&data, &["journal.place=cluster"]).await;

    for (query, compensates) in [("", true), ("?terminate=true", false)] {
        let run = suspended_saga(&hosts[0], constant()).await;
        hosts[1].wait_for_status(&run, "suspended").await;

        let response = cancel(&hosts[1], &run, query).await;
        assert_eq!(response["status"], "cancelled");
        assert_eq!(has_compensated(&response), compensates, "{response}");
    }
}
