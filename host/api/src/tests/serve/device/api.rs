//! The routes of a device, and the faults of FlowMason Edge that its clients would see there.

use kailash_host::edge_runtime::EdgeConfig;
use reqwest::Method;
use serde_json::{Value as Json, json};

use super::{DeviceScenario, DeviceSite, code, column, failing, label, send, waiting};
use crate::testing::TestServer;

#[tokio::test(flavor = "multi_thread")]
async fn both_spellings_answer_with_the_members_of_flowmason() {
    let site = DeviceSite::new().await;
    let device = site.serve().await;
    assert_eq!(device.get("/health").await.1["status"], "healthy");
    device.cache(&label("C")).await;
    let listed = &device.get("/pipelines").await.1["pipelines"][0];
    assert_eq!(
        json!([listed["name"], listed["version"], listed["source"]]),
        json!(["label", "1.0.0", "local"])
    );
    assert!(listed["cached_at"].is_string(), "{listed}");

    let inputs = json!({ "celsius": 4 });
    for (path, body) in [
        ("/execute/label", json!({ "inputs": inputs })),
        ("/run/label", json!({ "inputs": inputs })),
        ("/execute", json!({ "pipeline": "label", "inputs": inputs })),
        ("/execute", json!({ "pipeline": label("C"), "inputs": inputs })),
    ] {
        let (status, run) = device.post(path, &body).await;
        assert_eq!(
            (status, &run["status"], &run["output"]),
            (200, &json!("completed"), &json!({ "text": "4 C" }))
        );
        assert!(run["duration_ms"].is_u64() && run.get("error") == Some(&Json::Null), "{run}");
        let (_, stored) = device.get(&format!("/status/{}", run["run_id"].as_str().unwrap())).await;
        assert!(
            run.as_object().unwrap().iter().all(|(name, value)| stored[name] == *value),
            "{run} {stored}"
        );
    }

    // The model server never answers, so this also shows that the status does not depend on it.
    let (_, status) = device.get("/status").await;
    let expected = json!({
        "running": true, "executor_ready": true, "llm_available": false, "cached_pipelines": 1, "cached_models": 0,
        "pending_results": 4, "sync": null,
    });
    assert!(
        expected.as_object().unwrap().iter().all(|(name, value)| status.get(name) == Some(value)),
        "{status}"
    );
    assert!(status["uptime_seconds"].is_u64(), "{status}");
    assert_eq!(device.get("/models").await, (200, json!({ "models": [] })));
    let (status, sync) = send(device.server.request(Method::POST, "/sync")).await;
    assert_eq!((status, &sync["error"]), (200, &json!("Sync not configured")));

    let (_, newest) = device.get("/results?limit=3").await;
    let (_, oldest) = device.get(&format!("/results?before={}", newest["next"])).await;
    assert_eq!([&newest, &oldest].map(|page| page["results"].as_array().unwrap().len()), [3, 1]);
    assert_eq!(device.get("/results?pipeline=other").await.1["results"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_for_workflows_keep_their_answers_and_other_hosts_have_no_device_routes() {
    let site = DeviceSite::new().await;
    let device = site.serve().await;
    let host = TestServer::new().await;
    let document = json!({ "format": "1.0", "name": "add", "nodes": {
        "sum": { "type": "Expression", "config": { "expression": "a + 1" } },
    }});
    let request = json!({ "workflow": document, "inputs": { "a": 1 } });
    let on_device = device.post("/execute", &request).await.1;
    let on_host = host.post("/execute", &request).await.1;
    let names = |run: &Json| run.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    assert_eq!((names(&on_device), &on_device["outputs"]), (names(&on_host), &on_host["outputs"]));
    let misspelt = json!({ "workflows": "add" });
    assert_eq!(device.post("/execute", &misspelt).await, (422, host.post("/execute", &misspelt).await.1));

    assert_eq!(host.post("/execute", &json!({ "pipeline": label("C") })).await.0, 422);
    assert_eq!(host.get("/pipelines").await.1["code"], "http.path");
    let of_device = device.get("/openapi.json").await.1;
    let of_host = host.get("/openapi.json").await.1;
    assert_eq!([of_device, of_host].map(|api| api["paths"].get("/run/{name}").is_some()), [true, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_requests_are_400_and_unknown_pipelines_404() {
    let site = DeviceSite::new().await;
    let device = site.serve().await;
    device.cache(&label("C")).await;
    for path in ["/execute", "/execute/label", "/run/label", "/pipelines"] {
        for body in ["{", "[]", r#"{"pipeline": 7}"#, r#"{"pipeline": "label", "inputs": []}"#] {
            let request = device
                .server
                .request(Method::POST, path)
                .header("content-type", "application/json")
                .body(body);
            let response = send(request).await;
            assert_eq!(code(&response), (400, "http.json"), "{path} {body}");
            assert_eq!(response.1["error"], response.1["detail"]);
        }
    }
    for (path, body) in [("/run/lable", json!({})), ("/execute", json!({ "pipeline": "lable" }))] {
        let response = device.post(path, &body).await;
        assert_eq!(code(&response), (404, "pipeline.not_cached"));
        assert!(response.1["error"].as_str().unwrap().contains("lable"), "{response:?}");
    }
    let unknown = json!({ "name": "odd", "stages": [{ "id": "a", "component_type": "teleport" }] });
    for (path, body) in
        [("/execute", json!({ "pipeline": unknown })), ("/pipelines", json!({ "config": unknown }))]
    {
        let (status, problem) = device.post(path, &body).await;
        assert!((400..500).contains(&status) && problem.to_string().contains("teleport"), "{problem}");
    }
    assert_eq!(code(&device.get("/results?limit=0").await), (422, "http.query"));
    assert_eq!(device.get("/results").await.1["results"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_timed_out_and_cancelled_runs_say_so_and_are_stored_across_a_restart() {
    let site = DeviceSite::new().await;
    let device = site.serve().await;
    let (status, failed) =
        device.post("/execute", &json!({ "pipeline": failing(), "inputs": { "x": 1 } })).await;
    assert_eq!((status, &failed["status"], &failed["failed_stage"]), (200, &json!("failed"), &json!("bad")));
    assert!(failed["output"].is_null() && failed["error"].as_str().unwrap().contains("absent"), "{failed}");

    device.cache(&waiting()).await;
    let (status, started) = device.post("/run/waiting", &json!({ "mode": "async" })).await;
    let run = started["run_id"].as_str().unwrap();
    let _unanswered = site.model_server.accept().await.unwrap();
    assert_eq!((status, &device.get(&format!("/status/{run}")).await.1["status"]), (202, &json!("running")));
    assert_eq!(device.post(&format!("/runs/{run}/cancel"), &json!({})).await.1["status"], "cancelled");
    device.stop().await;

    let device =
        DeviceScenario::start(EdgeConfig { execution_timeout: 1, ..site.config() }.host_config().unwrap())
            .await;
    let (_, timed_out) = send(device.server.request(Method::POST, "/execute/waiting")).await;
    assert_eq!((&timed_out["status"], &timed_out["error_code"]), (&json!("failed"), &json!("run.timeout")));

    let (_, page) = device.get("/results").await;
    assert_eq!(column(&page["results"], "status"), json!(["failed", "cancelled", "failed"]));
    assert_eq!(column(&page["results"], "delivery"), json!(["pending", "pending", "pending"]));
    assert_eq!(device.get(&format!("/status/{run}")).await.1["status"], "cancelled");
    let (_, stored) = device.get(&format!("/status/{}", failed["run_id"].as_str().unwrap())).await;
    assert_eq!(stored["error"], failed["error"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn request_with_a_used_idempotency_key_gets_the_first_result() {
    let site = DeviceSite::new().await;
    let device = site.serve().await;
    device.cache(&label("C")).await;
    let run = |celsius: i32| {
        let request =
            device.server.request(Method::POST, "/run/label").header("idempotency-key", "reading-1");
        send(request.json(&json!({ "inputs": { "celsius": celsius } })))
    };
    assert_eq!(run(4).await, run(4).await);
    assert_eq!(code(&run(5).await), (409, "submit.key"));
    assert_eq!(device.runtime.device().status().stored_results, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn cache_rejects_hostile_names_and_excess_and_replaces_a_version() {
    let site = DeviceSite::new().await;
    let config = EdgeConfig { pipeline_cache_size_mb: 1, ..site.config() };
    let device = DeviceScenario::start(config.host_config().unwrap()).await;
    let absolute = site.path().join("escaped").display().to_string();
    for name in ["../escaped", "../../escaped", &absolute, "a\\b", "..", "a\0b", "a\nb", &"x".repeat(300)] {
        let response = device.post("/pipelines", &json!({ "name": name, "config": label("C") })).await;
        assert_eq!(code(&response), (422, "workflow.name"), "{name:?}");
    }
    let entries = walkdir::WalkDir::new(site.path()).into_iter().map(Result::unwrap);
    assert!(entries.into_iter().all(|entry| !entry.file_name().to_string_lossy().contains("escaped")));
    assert_eq!(code(&device.get("/pipelines/..%2Fhost-id").await), (404, "pipeline.not_cached"));

    device.cache(&label("C")).await;
    let mut large = label("C");
    large["description"] = "x".repeat(1 << 20).into();
    let (status, problem) = device.post("/pipelines", &json!({ "name": "large", "config": large })).await;
    assert!((400..500).contains(&status), "{problem}");
    assert_eq!(device.post("/pipelines", &json!({ "config": label("K"), "version": "2" })).await.0, 200);
    device.stop().await;

    let device = site.serve().await;
    assert_eq!(column(&device.get("/pipelines").await.1["pipelines"], "version"), json!(["2"]));
    assert_eq!(device.get("/pipelines/label").await.1["config"], label("K"));
    assert_eq!(
        device.post("/run/label", &json!({ "inputs": { "celsius": 4 } })).await.1["output"]["text"],
        "4 K"
    );
    assert_eq!(send(device.server.request(Method::DELETE, "/pipelines/label")).await.0, 204);
    assert_eq!(device.post("/run/label", &json!({})).await.0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_reach_pipelines_and_state_is_kept_apart() {
    let site = DeviceSite::new().await;
    let device = site.serve().await;
    for (path, value) in [("/settings/SITE", json!("north")), ("/state/valve", json!({ "open": true }))] {
        assert_eq!(send(device.server.request(Method::PUT, path).json(&value)).await.0, 204);
        assert_eq!(device.get(path).await.1["value"], value);
    }
    assert_eq!(column(&device.get("/settings").await.1["entries"], "key"), json!(["SITE"]));
    assert_eq!(column(&device.get("/state").await.1["entries"], "key"), json!(["valve"]));
    let pipeline = json!({ "name": "site", "stages": [
        { "id": "site", "component_type": "variable_set", "config": { "name": "site", "value": "{{env.SITE}}" } },
    ]});
    let (_, run) = device.post("/execute", &json!({ "pipeline": pipeline })).await;
    assert_eq!(run["output"]["value"], "north", "{run}");
    assert_eq!(send(device.server.request(Method::DELETE, "/state/valve")).await.0, 204);
    assert_eq!(code(&device.get("/state/valve").await), (404, "sync.missing"));
    assert_eq!(device.get("/conflicts").await, (200, json!({ "conflicts": [] })));
}
