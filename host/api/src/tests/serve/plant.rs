//! The history, the alarm list and panels of a host: presses, escalations, and what a key for panels reaches.

use std::{fs, io::Write, path::Path};

use kailash_core::format::{self, Syntax};
use kailash_host_base::keys::Restrictions;
use kailash_test_support::{http_client::ApiClient, wait::Wait};
use reqwest::Method;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::testing::TestServer;

/// A host with a flow that follows `readings.jsonl`.
struct Site {
    server: TestServer,
    folder: TempDir,
}

fn ovens() -> Json {
    let rules = json!([{"name": "", "rule": "hot", "when": ">", "limit": 240, "priority": "Critical"}]);
    json!({"format": "2.0", "name": "ovens", "nodes": {
        "line": {"type": "JSONLinesReader", "config": {"file_path": "readings.jsonl", "follow": true}},
        "history": {"type": "History", "from": "line"},
        "limits": {"type": "Rules", "from": "line", "config": {
            "table": rules, "key": "name", "value": "value", "text": "{{ key }} is {{ rule }}", "severity": "{{ priority }}",
        }},
        "panel": {"type": "Panel", "config": {"show": [
            {"alarms": true}, {"value": "*.celsius"}, {"number": "*.set", "min": 20, "max": 260},
        ]}},
        "log": {"type": "JSONLinesWriter", "from": "panel", "config": {"file_path": "presses.jsonl", "append": true}},
    }})
}

impl Site {
    async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("readings.jsonl"), "").unwrap();
        let site = Self { server: TestServer::with(&[]).await, folder };

        site.deploy(&ovens()).await;
        site
    }

    async fn restarted(self) -> Self {
        let server = self.server.restarted(&[]).await;
        let site = Self { server, folder: self.folder };

        site.wait_for("/panels", |list| list["panels"][0].is_object()).await;
        site
    }

    /// Starts or updates the flow of `document`, with its files in the folder of this site.
    async fn deploy(&self, document: &Json) {
        let mut document = document.clone();
        move_files_to(self.folder.path(), &mut document);

        self.server.succeed(Method::POST, "/workflows", &document).await;
        self.server
            .succeed(Method::PUT, &format!("/flows/{}", document["name"].as_str().unwrap()), &json!({}))
            .await;
    }

    /// Lets the machine report a value, and waits until the history has it.
    async fn report(&self, name: &str, value: i64) {
        let mut file =
            fs::File::options().append(true).open(self.folder.path().join("readings.jsonl")).unwrap();
        file.write_all(format!("{}\n", json!({"name": name, "value": value})).as_bytes()).unwrap();

        self.wait_for(&format!("/history?name={name}"), |list| list["series"][0]["value"] == value).await;
    }

    async fn wait_for(&self, path: &str, condition: impl Fn(&Json) -> bool) -> Json {
        Wait::new(path).value(async || self.server.get(path).await.1, condition).await
    }

    /// Waits until `file` has at least `count` lines, and returns all of them.
    async fn lines(&self, file: &str, count: usize) -> Vec<Json> {
        let read = async || fs::read_to_string(self.folder.path().join(file)).unwrap_or_default();
        let text = Wait::new(file).value(read, |text| text.matches('\n').count() >= count).await;
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    fn panel_client(&self, scopes: &str, panel: &str) -> ApiClient {
        let mut restrictions = Restrictions::default();
        restrictions.panels = Some(vec![panel.to_owned()]);
        let (_, token) =
            self.server.host.keys.add_restricted("tablet", scopes.parse().unwrap(), restrictions).unwrap();
        ApiClient::at(self.server.url("")).with_key(&token)
    }
}

fn move_files_to(folder: &Path, part: &mut Json) {
    match part {
        Json::Array(parts) => parts.iter_mut().for_each(|part| move_files_to(folder, part)),
        Json::Object(entries) => {
            for (name, value) in entries {
                if name == "file_path" || name == "folder" {
                    *value = json!(folder.join(value.as_str().unwrap()));
                }
                move_files_to(folder, value);
            }
        }
        _ => {}
    }
}

fn press(id: &str, value: i64) -> Json {
    json!({"id": id, "name": "a.set", "value": value})
}

/// Returns the example document of a node type.
fn example(type_name: &str) -> String {
    kailash_nodes::examples::find(type_name).unwrap().to_owned()
}

fn as_json(yaml: &str) -> Json {
    let document = format::read(yaml, Syntax::Yaml).unwrap();
    serde_json::to_value(format::write(&document, document.dialect).unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn press_counts_once_also_when_it_is_repeated_after_a_restart() {
    let site = Site::start().await;
    site.report("a.set", 100).await;
    let first = site.server.succeed(Method::POST, "/panels/ovens/presses", &press("1", 180)).await;
    assert_eq!(first["is_repeat"], false);

    let site = site.restarted().await;
    let repeated = site.server.succeed(Method::POST, "/panels/ovens/presses", &press("1", 180)).await;
    assert_eq!(repeated["is_repeat"], true);

    site.server.succeed(Method::POST, "/panels/ovens/presses", &press("2", 190)).await;
    let values: Vec<Json> =
        site.lines("presses.jsonl", 2).await.iter().map(|line| line["value"].clone()).collect();
    assert_eq!(values, [180, 190]);

    let audit = fs::read_to_string(site.server.host.config.host.data.join("audit/changes.jsonl")).unwrap();
    assert!(audit.contains("ovens: a.set = 190"), "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn key_for_a_panel_reaches_what_that_shows_and_nothing_else() {
    let site = Site::start().await;
    for name in ["a.set", "a.celsius", "wages"] {
        site.report(name, 100).await;
    }
    let operator = site.panel_client("read,execute", "ovens");
    let viewer = site.panel_client("read", "ovens");
    let stranger = site.panel_client("read,execute", "presses");

    assert_eq!(viewer.get("/panels/ovens/history?name=a.celsius").await.1["points"][0]["value"], 100);
    assert_eq!(viewer.get("/panels/ovens/history?name=wages").await.0, 404);
    assert_eq!(stranger.get("/panels").await.1["panels"], json!([]));
    assert_eq!(stranger.get("/panels/ovens/events").await.0, 403);
    for (client, status) in [(&viewer, 403), (&stranger, 403), (&operator, 200)] {
        assert_eq!(client.send(Method::POST, "/panels/ovens/presses", Some(press("1", 180))).await.0, status);
    }

    let (_, document) = operator.get("/openapi.json").await;
    for (path, operations) in document["paths"].as_object().unwrap() {
        for (method, operation) in operations.as_object().unwrap() {
            if path.starts_with("/panels") || operation["security"][0]["bearer"].is_null() {
                continue;
            }
            let path = path.replace(['{', '}'], "");
            let (_, refusal) = operator.send(method.to_uppercase().parse().unwrap(), &path, None).await;
            // The response to `HEAD` has no body.
            assert!(refusal["code"] == "key.panel" || method == "head", "{method} {path}: {refusal}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn typed_number_is_read_for_a_confirmation_or_refused_with_its_spellings() {
    let site = Site::start().await;
    site.report("a.set", 100).await;
    let tablet = site.panel_client("read,execute", "ovens");

    assert_eq!(tablet.get("/panels/ovens/number?name=a.set&text=21,5").await.1, json!({"value": 21.5}));

    let (status, refusal) = tablet.get("/panels/ovens/number?name=a.set&text=21.500").await;
    assert_eq!(status, 422);
    assert_eq!(refusal["detail"], "`21.500` has two readings: write `21500` or `21.5`");
}

#[tokio::test(flavor = "multi_thread")]
async fn page_of_another_origin_cannot_press() {
    let site = Site::start().await;
    site.report("a.set", 100).await;

    let request = site.server.request(Method::POST, "/panels/ovens/presses").json(&press("1", 180));
    let response = request.header("origin", "http://other.example").send().await.unwrap();
    assert_eq!(response.status(), 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledgement_survives_a_restart_and_the_alarm_leaves_when_it_clears() {
    let site = Site::start().await;
    site.report("a.celsius", 250).await;
    let listed = site.wait_for("/alarms", |list| list["alarms"][0].is_object()).await;
    assert_eq!(listed["alarms"][0]["text"], "a.celsius is hot");
    assert_eq!(listed["alarms"][0]["severity"], "critical");

    let acknowledged = site.server.succeed(Method::POST, "/alarms/1/acknowledge", &json!({})).await;
    let site = site.restarted().await;
    let listed = site.wait_for("/alarms", |list| list["alarms"][0]["is_watched"] == true).await;
    assert_eq!(listed["alarms"], json!([acknowledged]));

    site.report("a.celsius", 200).await;
    site.wait_for("/alarms", |list| list["alarms"] == json!([])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_alarm_that_is_not_acknowledged_escalates() {
    let site = Site::start().await;
    site.report("a.celsius", 250).await;
    site.wait_for("/alarms", |list| list["alarms"][0].is_object()).await;
    site.server.succeed(Method::POST, "/alarms/1/acknowledge", &json!({})).await;

    site.deploy(&as_json(&example("AlarmEvents").replace("10m", "10ms"))).await;
    site.report("b.celsius", 250).await;

    let escalated = site.lines("escalated/00000001.jsonl", 1).await;
    assert_eq!(escalated.iter().map(|alarm| &alarm["key"]).collect::<Vec<_>>(), ["b.celsius"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn second_flow_with_the_name_of_a_panel_is_refused() {
    let site = Site::start().await;
    let second = json!({"format": "2.0", "name": "second", "nodes": {
        "panel": {"type": "Panel", "config": {"name": "ovens", "show": [{"value": "a"}]}},
    }});
    site.server.succeed(Method::POST, "/workflows", &second).await;

    let (_, refusal) = site.server.send(Method::PUT, "/flows/second", &json!({})).await;
    assert!(refusal.to_string().contains("panel.taken"), "{refusal}");
    assert_eq!(site.server.get("/panels").await.1["panels"][0]["flow"], "ovens");
}

#[tokio::test(flavor = "multi_thread")]
async fn example_of_a_panel_streams_its_value_and_logs_its_button() {
    let site = Site::start().await;
    site.deploy(&as_json(&example("Panel"))).await;

    let mut events = site.server.request(Method::GET, "/panels/ticks/events").send().await.unwrap();
    let mut text = String::new();
    while !text.contains(r#""tick":{"value":"#) {
        text += &String::from_utf8_lossy(&events.chunk().await.unwrap().unwrap());
    }

    site.server.succeed(Method::POST, "/panels/ticks/presses", &json!({"id": "1", "name": "call"})).await;
    assert_eq!(site.lines("presses/00000001.jsonl", 1).await[0]["value"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn listed_alarm_follows_the_changes_of_its_node() {
    let site = Site::start().await;
    site.report("a.celsius", 250).await;
    site.wait_for("/alarms", |list| list["alarms"][0].is_object()).await;
    site.server.succeed(Method::POST, "/alarms/1/acknowledge", &json!({})).await;

    let mut document = ovens();
    let mut node = document["nodes"].as_object_mut().unwrap().remove("limits").unwrap();
    node["flow"] = json!({"former_id": "limits"});
    document["nodes"]["rules"] = node;
    site.deploy(&document).await;
    let listed = site.wait_for("/alarms", |list| list["alarms"][0]["node"] == "rules").await;
    assert_eq!(listed["alarms"].as_array().unwrap().len(), 1);
    assert_eq!(listed["alarms"][0]["acknowledged"]["by"], "127.0.0.1");

    document["nodes"]["rules"]["config"]["severity"] = json!("warning");
    site.deploy(&document).await;
    site.wait_for("/alarms", |list| list["alarms"][0]["severity"] == "warning").await;

    // The alarm clears while the node does not publish.
    let mut unlisted = document.clone();
    unlisted["nodes"]["rules"]["config"]
        .as_object_mut()
        .unwrap()
        .retain(|name, _| name != "text" && name != "severity");
    site.deploy(&unlisted).await;
    site.report("a.celsius", 200).await;
    site.deploy(&document).await;
    site.wait_for("/alarms", |list| list["alarms"] == json!([])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn alarm_shows_no_secret_of_its_item() {
    let site = Site::start().await;
    site.deploy(&json!({"format": "2.0", "name": "logins", "nodes": {
        "clock": {"type": "Timer", "config": {"every": "1h"}},
        "login": {"type": "Expression", "from": "clock", "config": {"expression": "{'api_key': 'ab' ~ 'cdef'}"}},
        "failed": {"type": "Alarm", "from": "login", "config": {"key": "api_key", "when": "true", "text": "{{ key }} {{ item }}"}},
    }}))
    .await;

    let listed = site.wait_for("/alarms", |list| list["alarms"][0].is_object()).await;
    assert!(!listed.to_string().contains("abcdef"), "{listed}");
}
