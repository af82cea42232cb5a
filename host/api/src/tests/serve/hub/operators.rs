//! The routes with which operators manage devices and pipelines, and read what devices have sent.

use kailash_core::{RunStatus, Value, value};
use kailash_host_base::keys::{Restrictions, Scope, Scopes};
use kailash_host_devices::uplink::{RecordContent, ResultError, RunResult};
use serde_json::{Value as Json, json};

use super::{DocumentedHub, completed, pipeline};

fn column(list: &Json, name: &str) -> Json {
    list.as_array().unwrap().iter().map(|item| item[name].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_are_listed_by_label_changed_and_removed() {
    let hub = DocumentedHub::with(&[]).await;
    for (name, fleet, size) in [("a", "north", "s"), ("b", "north", "l"), ("c", "south", "l")] {
        hub.call("POST /devices", json!({ "name": name, "labels": { "fleet": fleet, "size": size } })).await;
    }
    let page = hub.get("/devices?label=fleet=north&limit=1").await;
    assert_eq!((column(&page["devices"], "name"), &page["next"]), (json!(["a"]), &json!("a")));
    assert_eq!(column(&hub.get("/devices?after=a").await["devices"], "name"), json!(["b", "c"]));
    assert_eq!(
        column(&hub.get("/devices?label=fleet=north&label=size=l").await["devices"], "name"),
        json!(["b"])
    );
    for query in ["label=north", "label=a=1&label=a=2", "limit=many", "colour=red"] {
        assert_eq!(
            hub.refusal(hub.request(&format!("GET /devices?{query}"))).await,
            "422 http.query",
            "{query}"
        );
    }
    let add = |name: &str| hub.request("POST /devices").json(&json!({ "name": name }));
    assert_eq!(hub.refusal(add("a")).await, "409 hub.device_exists");
    assert_eq!(hub.refusal(add("../a")).await, "422 hub.name");

    let location = json!({ "latitude": 52.5, "longitude": 13.25 });
    let changed = hub.call("PATCH /devices/a", json!({ "location": location, "expires_in_days": 7 })).await;
    assert!(changed["location"] == location && changed["expires_at"].is_string(), "{changed}");
    hub.call("DELETE /devices/a", Json::Null).await;
    assert_eq!(hub.refusal(hub.request("GET /devices/a")).await, "404 hub.device_unknown");
    let backup = hub.call("POST /hub/backup", Json::Null).await;
    assert_eq!(backup["bytes"], std::fs::metadata(backup["path"].as_str().unwrap()).unwrap().len());
    let lines = hub.audit_until("POST /hub/backup /hub/backup 200").await;
    for expected in ["POST /devices /devices/c 201", "DELETE /devices/{name} /devices/a 204"] {
        assert!(lines.iter().any(|line| line == expected), "{expected} in {lines:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pipeline_is_published_after_a_test_and_a_stale_edit_is_refused() {
    let hub = DocumentedHub::with(&[]).await;
    let put = |body: Json| hub.request("PUT /hub/pipelines/cold-room").json(&body);
    let post = |action: &str| hub.request(&format!("POST /hub/pipelines/cold-room/{action}"));
    hub.publish("cold-room", &pipeline(8)).await;
    assert_eq!(hub.refusal(post("rollback")).await, "409 hub.rollback");
    assert_eq!(hub.send(put(json!({ "document": pipeline(9), "base_version": 1 }))).await.1["version"], 2);
    let stale = put(json!({ "document": pipeline(7), "base_version": 1 }));
    assert_eq!(hub.refusal(stale).await, "409 hub.base_version");
    assert_eq!(hub.refusal(post("publish")).await, "409 hub.untested");
    let report = hub.send(post("test").json(&json!({ "version": 2, "inputs": {} }))).await.1;
    assert_eq!(report["output"], json!({ "limit": 9 }), "{report}");
    assert_eq!(hub.send(post("publish").json(&json!({ "version": 2 }))).await.1["published"], 2);
    assert_eq!(hub.send(post("rollback")).await.1["published"], 1);
    hub.audit_until("POST /hub/pipelines/{name}/rollback /hub/pipelines/cold-room?version=1 200").await;
    hub.audit_until("POST /hub/pipelines/{name}/test cold-room 0").await;
    assert_eq!(hub.get("/hub/pipelines/cold-room?version=1").await["document"], pipeline(8));

    let unknown = json!({ "name": "x", "stages": [{ "id": "a", "component_type": "teleport" }] });
    let (status, problem) = hub.send(put(json!({ "document": unknown }))).await;
    assert!(status == 422 && problem["issues"].to_string().contains("teleport"), "{problem}");
    assert_eq!(column(&hub.get("/hub/pipelines").await["pipelines"], "latest"), json!([2]));
    hub.call("DELETE /hub/pipelines/cold-room", Json::Null).await;
    assert_eq!(hub.get("/hub").await["pipelines"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn history_and_entries_are_paged_and_hidden_from_restricted_keys() {
    let hub = DocumentedHub::with(&[]).await;
    let key = hub.add_device("van").await;
    let failed = RecordContent::Result(RunResult {
        pipeline: "door".into(),
        version: "1".into(),
        status: RunStatus::Failed,
        duration_us: 9,
        output: Value::Null,
        error: Some(ResultError { code: "test.broken".into(), message: "private".to_owned(), stage: None }),
    });
    let log = RecordContent::Log(value!({ "message": "private", "c": (f64::NAN) }));
    hub.upload(&key, [completed("private"), completed(f64::NAN), failed, log]).await;
    let page = hub.get("/devices/van/results?pipeline=cold-room&limit=1").await;
    assert_eq!(column(&page["results"], "output"), json!([null]));
    let older = hub.get(&format!("/devices/van/results?before={}", page["next"])).await;
    assert_eq!((column(&older["results"], "output"), &older["next"]), (json!(["private"]), &Json::Null));
    assert_eq!(column(&hub.get("/hub/results?status=failed").await["results"], "pipeline"), json!(["door"]));
    assert_eq!(hub.get("/devices/van/events?kind=log").await["events"][0]["content"]["message"], "private");

    for (name, value) in
        [("settings/LIMIT", json!(8)), ("settings/SHOP_TOKEN", json!("t0")), ("state/a", json!([1]))]
    {
        hub.call(&format!("PUT /devices/van/entries/{name}"), value).await;
    }
    hub.call("DELETE /devices/van/entries/state/a", Json::Null).await;
    assert_eq!(column(&hub.get("/devices/van/entries").await["entries"], "value"), json!([8, "***"]));
    assert_eq!(hub.get("/devices/van/entries?limit=1").await["next"], "settings/LIMIT");
    let pipeline_entry = hub.request("PUT /devices/van/entries/pipelines/x").json(&json!({}));
    assert_eq!(hub.refusal(pipeline_entry).await, "422 hub.entry_key");
    assert_eq!(hub.get("/devices/van/conflicts").await["conflicts"], json!([]));
    let resolve = hub.request("POST /devices/van/conflicts/settings/LIMIT").json(&json!({ "keep": "hub" }));
    assert_eq!(hub.refusal(resolve).await, "404 sync.no_conflict");

    let mut restrictions = Restrictions::default();
    restrictions.hide_outputs = true;
    restrictions.hide_entries = true;
    let viewer =
        hub.server.host.keys.add_restricted("viewer", Scopes::new([Scope::Read]), restrictions).unwrap().1;
    for line in ["GET /hub/results", "GET /devices/van/results", "GET /devices/van/events"] {
        let (status, body) = hub.send(hub.request(line).bearer_auth(&viewer)).await;
        assert!(status == 200 && body.to_string().contains("sequence"), "{line}: {body}");
        assert!(!body.to_string().contains("private"), "{line}: {body}");
    }
    for line in ["GET /devices/van/entries", "GET /devices/van/conflicts"] {
        assert_eq!(hub.refusal(hub.request(line).bearer_auth(&viewer)).await, "403 key.entries");
    }
}
