//! The health of a flow, and its dead letters.

use kailash_test_support::wait::Wait;
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::TestServer;

#[tokio::test(flavor = "multi_thread")]
async fn failing_flow_has_dead_letters_that_can_be_edited_and_sent_again() {
    let folder = tempfile::tempdir().unwrap();
    let server = TestServer::new().await;
    let workflow = json!({
        "format": "1.0", "name": "prices",
        "nodes": [
            {"id": "tick", "type": "Timer", "config": {"every": 0.05}},
            {"id": "add", "type": "Expression", "config": {"expression": "{'total': item.price + 1}"}},
            {"id": "log", "type": "JSONLinesLog", "config": {"folder": folder.path()}},
        ],
        "connections": [
            {"from": "tick.ticks", "to": "add.item", "stream": "durable"},
            {"from": "add.result", "to": "log.data", "stream": "durable"},
        ],
    });
    assert_eq!(server.post("/workflows", &workflow).await.0, StatusCode::CREATED);
    let send = async |method: Method, path: &str, body: Json| {
        server.request(method, path).json(&body).send().await.unwrap().status()
    };
    assert_eq!(send(Method::PUT, "/flows/prices", json!({})).await, StatusCode::OK);
    let get = async || server.get("/flows/prices").await.1;
    let flow = Wait::new("two dead letters").value(get, |flow| flow["dead_letters"].as_u64() > Some(1)).await;
    assert_eq!([&flow["status"], &flow["health"]], ["running", "failing"], "{flow}");
    assert_eq!([&flow["nodes"][0]["health"], &flow["nodes"][1]["health"]], ["ok", "failing"], "{flow}");

    let (_, page) = server.get("/dead-letters/flows/prices?limit=1").await;
    let letter = &page["dead_letters"][0];
    assert_eq!((&letter["node"], &page["next"]), (&json!("add"), &letter["id"]), "{page}");
    let path = format!("/dead-letters/flows/prices/{}", letter["id"].as_str().unwrap());
    let edit = json!({"item": {"price": 2, "password": "hunter2"}});
    assert_eq!(send(Method::PUT, &path, edit).await, StatusCode::NO_CONTENT);
    assert_eq!(server.get(&path).await.1["item"], json!({"price": 2, "password": "***"}));

    assert_eq!(send(Method::POST, &format!("{path}/retry"), json!({})).await, StatusCode::NO_CONTENT);
    let get = async || server.get("/flows/prices").await.1;
    Wait::new("the corrected item").value(get, |flow| flow["nodes"][2]["taken"] == 1).await;
    assert_eq!(server.get(&path).await.1["code"], "dead_letter.unknown");
}

#[tokio::test(flavor = "multi_thread")]
async fn letters_of_an_ended_flow_are_counted_after_a_restart() {
    let server = TestServer::new().await;
    let workflow = json!({"format": "2.0", "name": "shares", "nodes": {
        "numbers": {"type": "Split", "config": {"data": [0, 2]}},
        "share": {"type": "Map", "from": "numbers", "config": {"expression": "6 // item"}},
    }});
    assert_eq!(server.post("/workflows", &workflow).await.0, StatusCode::CREATED);
    server.request(Method::PUT, "/flows/shares").json(&json!({})).send().await.unwrap();
    let get = async || server.get("/flows/shares").await.1;
    Wait::new("the end").value(get, |flow| flow["status"] == "ended").await;

    let server = server.restarted(&[]).await;
    assert_eq!(server.get("/flows").await.1["flows"][0]["dead_letters"], 1);
    assert_eq!(server.get("/dead-letters/flows/shares").await.1["dead_letters"][0]["node"], "share");
}
