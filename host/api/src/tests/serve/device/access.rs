//! API keys on the routes of a device: scopes, restrictions and the audit log.

use kailash_host_base::keys::Restrictions;
use reqwest::Method;
use serde_json::{Value as Json, json};

use super::{DeviceScenario, DeviceSite, code, column, failing, label, send};

fn add_key(device: &DeviceScenario, scopes: &str, restrict: impl FnOnce(&mut Restrictions)) -> String {
    let mut restrictions = Restrictions::default();
    restrict(&mut restrictions);
    device.runtime.host().keys.add_restricted(scopes, scopes.parse().unwrap(), restrictions).unwrap().1
}

async fn get(device: &DeviceScenario, key: &str, path: &str) -> (u16, Json) {
    send(device.server.request(Method::GET, path).bearer_auth(key)).await
}

async fn post(device: &DeviceScenario, key: &str, path: &str, body: &Json) -> (u16, Json) {
    send(device.server.request(Method::POST, path).bearer_auth(key).json(body)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn each_route_of_a_device_needs_a_valid_key_with_its_documented_scope() {
    let site = DeviceSite::new().await;
    let device = site.serve().await;
    // Even where no key is needed, a wrong one is not anonymous.
    assert_eq!(code(&get(&device, "wrong", "/pipelines").await), (401, "key.wrong"));
    let keys = ["read", "execute", "manage"].map(|scope| (scope, add_key(&device, scope, |_| ())));
    let (_, document) = device.get("/openapi.json").await;
    let mut checked = 0;
    for (path, methods) in document["paths"].as_object().unwrap() {
        let path = path.replace("{name}", "nothing").replace("{key}", "nothing");
        for (method, operation) in
            methods.as_object().unwrap().iter().filter(|(_, it)| it["tags"][0] == "device")
        {
            let request = || device.server.request(method.to_uppercase().parse().unwrap(), &path);
            assert_eq!(code(&send(request()).await), (401, "key.none"), "{method} {path}");
            assert_eq!(
                code(&send(request().bearer_auth("kls_0_0")).await),
                (401, "key.wrong"),
                "{method} {path}"
            );
            for (scope, key) in &keys {
                let (status, body) = send(request().bearer_auth(key)).await;
                let is_allowed = operation["security"][0]["bearer"][0] == *scope;
                assert_eq!(status != 403, is_allowed, "{method} {path} with `{scope}`: {body}");
            }
            checked += 1;
        }
    }
    assert!(checked >= 20, "only {checked} operations");
    assert_eq!(device.get("/health").await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn restricted_keys_run_and_see_only_what_they_may() {
    let site = DeviceSite::new().await;
    let device = site.serve().await;
    device.cache(&label("C")).await;
    device.cache(&failing()).await;
    let inputs = json!({ "inputs": { "celsius": 4 } });
    let failed =
        format!("/status/{}", device.post("/run/failing", &inputs).await.1["run_id"].as_str().unwrap());
    send(device.server.request(Method::PUT, "/settings/SHOP_PASSWORD").json(&json!("hunter2-hunter2"))).await;

    let listed = add_key(&device, "read,execute", |key| key.workflows = Some(vec!["label".into()]));
    assert_eq!(post(&device, &listed, "/run/label", &inputs).await.1["status"], "completed");
    for (path, body) in [
        ("/run/failing", &inputs),
        ("/execute/failing", &inputs),
        ("/execute", &json!({ "pipeline": "failing" })),
    ] {
        assert_eq!(code(&post(&device, &listed, path, body).await), (403, "key.workflow"), "{path}");
    }
    let inline = json!({ "pipeline": label("C") });
    assert_eq!(code(&post(&device, &listed, "/execute", &inline).await), (403, "key.scope"));
    assert_eq!(column(&get(&device, &listed, "/pipelines").await.1["pipelines"], "name"), json!(["label"]));
    assert_eq!(
        column(&get(&device, &listed, "/results").await.1["results"], "pipeline_name"),
        json!(["label"])
    );
    assert_eq!(get(&device, &listed, &failed).await.0, 404);
    for path in ["/status", "/pipelines/failing", "/settings", "/dead-letters"] {
        assert_eq!(code(&get(&device, &listed, path).await), (403, "key.workflow"), "{path}");
    }

    let hiding = add_key(&device, "read", |key| (key.hide_outputs, key.hide_entries) = (true, true));
    for path in ["/results", &failed] {
        let (status, body) = get(&device, &hiding, path).await;
        assert!(
            status == 200 && !body.to_string().contains("4 C") && !body.to_string().contains("absent"),
            "{body}"
        );
    }
    for path in ["/settings", "/settings/SHOP_PASSWORD", "/state", "/state/valve", "/conflicts"] {
        assert_eq!(code(&get(&device, &hiding, path).await), (403, "key.entries"), "{path}");
    }

    for (scopes, shown) in [("read", "***"), ("read,manage", "hunter2-hunter2")] {
        let key = add_key(&device, scopes, |_| ());
        assert_eq!(get(&device, &key, "/settings/SHOP_PASSWORD").await.1["value"], shown);
    }
    // A change is on disk before its response, so this request would be listed.
    let executing = add_key(&device, "execute", |_| ());
    assert_eq!(post(&device, &executing, "/dead-letters/retry", &json!({})).await.0, 200);
    let changes = std::fs::read_to_string(site.config().data_dir.join("audit/changes.jsonl")).unwrap();
    assert!(changes.contains("/pipelines/label") && changes.contains("/settings/SHOP_PASSWORD"), "{changes}");
    assert!(!changes.contains("hunter2") && !changes.contains("/dead-letters/retry"), "{changes}");
}
