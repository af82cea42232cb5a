//! Requests that reach the flow of a real device through its hub.

use kailash_host_base::{
    audit::{self, Series},
    keys::Restrictions,
};
use kailash_test_support::wait::Wait;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value as Json, json};

use super::DocumentedHub;
use crate::testing::TestServer;

/// A hub, and its device `van` with the ended flow `shares`, which has one dead letter.
struct RepairScenario {
    hub: DocumentedHub,
    van: TestServer,
    letter: String,
}

impl RepairScenario {
    async fn start(allowed: &str) -> Self {
        let hub = DocumentedHub::with(&["http.trust_loopback=true"]).await;
        let url = format!("edge.cloud_url={}", hub.server.url(""));
        let key = format!("edge.api_key={}", hub.add_device("van").await);
        let allowed = format!("edge.hub_requests={allowed}");
        let van =
            TestServer::with(&[&url, &key, &allowed, "edge.auto_sync=false", "journal.place=host"]).await;

        let workflow = json!({"format": "2.0", "name": "shares", "nodes": {
            "orders": {"type": "Split", "config": {"data": [{"count": 0, "password": "hunter2"}]}},
            "share": {"type": "Map", "from": "orders", "config": {"expression": "6 // item.count"}},
        }});
        van.succeed(Method::POST, "/workflows", &workflow).await;
        van.succeed(Method::PUT, "/flows/shares", &json!({})).await;
        Wait::new("the end").until(async || van.get("/flows/shares").await.1["status"] == "ended").await;
        van.host.device.as_ref().unwrap().sync().await.unwrap();

        let letters = van.get("/dead-letters/flows/shares").await.1;
        Self { hub, van, letter: letters["dead_letters"][0]["id"].as_str().unwrap().to_owned() }
    }

    fn key(&self, scopes: &str, restrictions: Json) -> String {
        let restrictions: Restrictions = serde_json::from_value(restrictions).unwrap();
        self.hub.server.host.keys.add_restricted("operator", scopes.parse().unwrap(), restrictions).unwrap().1
    }

    fn request(&self, key: &str, action: &Json) -> RequestBuilder {
        self.hub.request("POST /devices/van/requests").bearer_auth(key).json(&json!({ "action": action }))
    }

    async fn ask(&self, key: &str, action: &Json) -> Json {
        let (status, request) = self.hub.send(self.request(key, action)).await;
        assert_eq!(status, 202, "{request}");
        self.van.host.device.as_ref().unwrap().sync().await.unwrap();

        let line = format!("GET /devices/van/requests/{}", request["id"].as_str().unwrap());
        let get = async || self.hub.send(self.hub.request(&line).bearer_auth(key)).await.1;
        Wait::new("the answer").value(get, |request| request["state"] == "answered").await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn device_answers_with_the_rights_of_the_key_at_the_hub() {
    let site = RepairScenario::start("read").await;
    let get = json!({"type": "get_letter", "flow": "shares", "id": site.letter});
    let retry = json!({"type": "retry_letters", "flow": "shares", "ids": [site.letter]});

    let reader = site.key("read", json!({"workflows": ["sh*"]}));
    assert_eq!(site.ask(&reader, &get).await["body"]["item"][0], json!({"count": 0, "password": "***"}));
    assert_eq!(site.hub.refusal(site.request(&reader, &retry)).await, "403 key.scope");

    let letter = site.ask(&site.key("read", json!({"hide_outputs": true})), &get).await;
    assert_eq!(letter["body"]["node"], "share");
    assert_eq!(letter["body"]["item"], Json::Null);

    let outsider = site.key("read", json!({"workflows": ["doors"]}));
    assert_eq!(site.hub.refusal(site.request(&outsider, &get)).await, "403 key.workflow");
    assert_eq!(site.ask(&outsider, &json!({"type": "list_flows"})).await["body"]["flows"], json!([]));

    let operator = site.key("read,execute", json!({}));
    assert_eq!(site.hub.refusal(site.request(&operator, &retry)).await, "403 device.request_denied");
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_is_audited_on_both_sides_and_the_device_recovers() {
    let site = RepairScenario::start("repair").await;
    assert_eq!(site.hub.get("/devices/van").await["health"]["flows"][0]["dead_letters"], 1);

    let key = site.key("read,manage", json!({}));
    let remove = json!({"type": "remove_letters", "flow": "shares", "ids": [site.letter]});
    let request = site.ask(&key, &remove).await;
    assert_eq!(request["status"], 204);

    let route = format!("hub request {}", request["id"].as_str().unwrap());
    for server in [&site.hub.server, &site.van] {
        let entries = audit::read(server.host.keys.folder(), &[Series::Changes]).unwrap();
        let entry = entries.flatten().find(|entry| entry.route == route).unwrap();
        assert!(entry.target.ends_with(&site.letter), "{entry:?}");
    }

    assert_eq!(site.ask(&key, &remove).await["body"]["code"], "dead_letter.unknown");
    assert_eq!(site.hub.get("/devices/van").await["health"]["status"], "ok");
}
