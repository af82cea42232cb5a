//! Replays the requests of FlowMason's `SyncManager`, with the headers of aiohttp and the JSON of Python.

use reqwest::RequestBuilder;
use serde_json::json;

use super::{DocumentedHub, pipeline};

const RESULT: &str = concat!(
    r#"{"id": "5b0e6f0c-8f0b-4c57-9d0a-3c1f6f1f2a11", "run_id": "d3c2a1b0-1111-4222-8333-444455556666", "#,
    r#""pipeline_name": "cold-room", "created_at": "2026-07-01T12:00:00.250000", "#,
    r#""output": {"site": "K\u00fchlraum", "c": NaN}, "#,
    r#""metadata": {"started_at": "2026-07-01T12:00:00.238000", "duration_ms": 12}}"#,
);

fn request(hub: &DocumentedHub, key: &str, line: &str) -> RequestBuilder {
    hub.request(line)
        .header("Authorization", format!("Bearer {key}"))
        .header("Accept", "*/*")
        .header("Accept-Encoding", "gzip, deflate")
        .header("User-Agent", "Python/3.11 aiohttp/3.9.5")
}

fn post_result(hub: &DocumentedHub, key: &str, body: &str) -> RequestBuilder {
    request(hub, key, "POST /api/v1/edge/results")
        .header("Content-Type", "application/json")
        .body(body.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn flowmason_device_connects_and_fetches_only_its_published_pipelines() {
    let hub = DocumentedHub::with(&[]).await;
    let van = hub.add_device("van").await;
    let shop = hub.add_device("shop").await;
    assert_eq!(hub.send(request(&hub, &van, "GET /api/v1/health")).await.0, 200);
    assert_eq!(hub.get("/devices/van").await["status"], "online");
    assert_eq!(hub.get("/devices/shop").await["last_contact"], json!(null));

    hub.publish("cold-room", &pipeline(8)).await;
    hub.call("PUT /hub/pipelines/cold-room/assignment", json!({ "devices": ["van"] })).await;
    hub.call("PUT /hub/pipelines/cold-room", json!({ "document": pipeline(9) })).await;
    let list = "GET /api/v1/edge/pipelines";
    let get = "GET /api/v1/edge/pipelines/cold-room";
    assert_eq!(hub.send(request(&hub, &van, list)).await, (200, json!({ "pipelines": ["cold-room"] })));
    assert_eq!(hub.send(request(&hub, &van, get)).await, (200, pipeline(8)));
    assert_eq!(hub.send(request(&hub, &shop, list)).await, (200, json!({ "pipelines": [] })));
    assert_eq!(hub.refusal(request(&hub, &shop, get)).await, "404 hub.pipeline_unknown");
}

#[tokio::test(flavor = "multi_thread")]
async fn flowmason_result_that_is_sent_again_is_stored_once_also_after_a_restart() {
    let mut hub = DocumentedHub::with(&[]).await;
    let van = hub.add_device("van").await;
    let shop = hub.add_device("shop").await;
    assert_eq!(hub.send(post_result(&hub, &van, RESULT)).await.0, 201);
    assert_eq!(hub.send(post_result(&hub, &van, RESULT)).await.0, 200);
    hub.server = hub.server.restarted(&["devices.keep_days=90"]).await;
    let (status, receipt) = hub.send(post_result(&hub, &van, RESULT)).await;
    assert_eq!((status, &receipt["duplicate"]), (200, &json!(true)));
    assert_eq!(hub.send(post_result(&hub, &shop, RESULT)).await.0, 201, "ids belong to one device");

    let page = hub.get("/devices/van/results").await;
    let [result] = page["results"].as_array().unwrap().as_slice() else { panic!("{page}") };
    assert_eq!(result["run_id"], "d3c2a1b0-1111-4222-8333-444455556666");
    assert_eq!(result["ended_at"], "2026-07-01T12:00:00.25Z");
    assert_eq!(result["duration_us"], 12_000);
    assert_eq!(result["output"], json!({ "site": "Kühlraum", "c": null }));

    let undated = RESULT.replace("2026-07-01T12:00:00.250000", "noon");
    for body in ["[]", r#"{"pipeline_name": "p"}"#, r#"{"id": 7, "pipeline_name": "p"}"#, undated.as_str()] {
        assert_eq!(hub.refusal(post_result(&hub, &van, body)).await, "422 http.json", "{body}");
    }
    assert_eq!(hub.get("/hub").await["results"], 2);

    let reserved = r#"{"id": "1", "pipeline_name": "p", "output": {"$bytes": 5}}"#;
    assert_eq!(hub.send(post_result(&hub, &van, reserved)).await.0, 201);
    assert_eq!(hub.get("/devices/van/results").await["results"][0]["output"], json!({ "$bytes": 5 }));

    let deep =
        format!(r#"{{"id": "2", "pipeline_name": "p", "output": {}{}}}"#, "[".repeat(125), "]".repeat(125));
    assert_eq!(hub.send(post_result(&hub, &van, &deep)).await.0, 201);
    let page = hub.get("/devices/van/results").await;
    assert!(page["results"][0]["output"].as_str().unwrap().starts_with("[[["), "it is shown as JSON text");
}
