//! `kailash hub` against one hub, with a device of Kailash and one of FlowMason.

use kailash::host::{Host, config::Layers};
use kailash_test_support::{
    http_client::ApiClient,
    process::{ChildProcess, SERVE},
};
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::cli::support::{CommandOutput, Folder};

struct HubProcess {
    _process: ChildProcess,
    folder: Folder,
    url: String,
}

impl HubProcess {
    async fn start(settings: &[&str]) -> Self {
        let folder = Folder::new();
        let mut process = ChildProcess::start(folder.command(&SERVE).args(settings));
        let url = process.line("kailash serves ").await.expect("the host starts");
        Self { _process: process, folder, url }
    }

    async fn hub() -> Self {
        Self::start(&["--set", "devices.keep_days=90"]).await
    }

    /// Runs `kailash hub` with the words of `line`.
    fn run(&self, line: &str) -> CommandOutput {
        let words: Vec<&str> =
            ["hub", "--url", self.url.as_str()].into_iter().chain(line.split(' ')).collect();
        self.folder.kailash(&words)
    }

    fn stdout(&self, line: &str) -> String {
        let output = self.run(line);
        assert_eq!(output.code, 0, "{line}: {output:?}");
        output.out
    }

    fn assert_refused(&self, line: &str, expected: &str) {
        let output = self.run(line);
        assert!(output.code == 2 && output.out.is_empty() && output.err.contains(expected), "{output:?}");
    }
}

/// A pipeline in FlowMason's Studio dialect with one stage.
fn logging(name: &str, message: &str) -> Json {
    json!({
        "name": name, "version": "1.0.0", "sample_input": { "c": 4 },
        "stages": [{ "id": "note", "component_type": "logger", "config": { "message": message } }],
    })
}

#[tokio::test]
async fn pipeline_is_pushed_with_its_includes_tested_published_and_rolled_back() {
    let hub = HubProcess::hub().await;
    hub.folder.write("base.pipeline.json", logging("base", "it is {{input.c}} degrees").to_string());
    let mut child = json!({
        "name": "cold-room", "version": "1.0.0", "extends": "base", "sample_input": { "c": 4 }, "stages": [],
    });
    hub.folder.write("cold.pipeline.json", child.to_string());
    assert_eq!(hub.stdout("push cold.pipeline.json --base 0"), "pushed cold-room: version 1, with base\n");
    hub.assert_refused("publish cold-room", "hub.untested");
    let failed = hub.run(r#"test cold-room --inputs {"other":1}"#);
    assert!(failed.code == 1 && failed.out.starts_with("version 1 of cold-room failed\n"), "{failed:?}");
    assert!(hub.stdout("test cold-room").starts_with("version 1 of cold-room passed\n"));
    assert_eq!(hub.stdout("publish cold-room"), "cold-room: version 1 is published, for no device\n");
    let assigned = hub.stdout("assign cold-room --label fleet=north");
    assert_eq!(assigned, "cold-room: version 1 is published, for devices with fleet=north\n");

    child["version"] = "1.1.0".into();
    hub.folder.write("cold.pipeline.json", child.to_string());
    hub.assert_refused("push cold.pipeline.json --base 0", "hub.base_version");
    hub.stdout("push cold.pipeline.json --base 1");
    hub.stdout("test cold-room 2");
    assert_eq!(hub.run("publish cold-room 2 --json").json()["published"], 2);
    assert!(hub.stdout("rollback cold-room").starts_with("cold-room: version 1 is published"));
    let versions = hub.stdout("pipelines cold-room");
    let states: Vec<_> = versions.lines().skip(2).filter_map(|line| line.rsplit(' ').next()).collect();
    assert_eq!(states, ["passed", "published"], "{versions}");

    hub.folder.write(
        "add.yaml",
        "format: \"1.0\"\nnodes:\n  sum: {type: Expression, config: {expression: 1 + 2}}\n",
    );
    assert_eq!(hub.stdout("push add.yaml"), "pushed add: version 1\n");
    assert_eq!(hub.stdout("pipelines").lines().count(), 3);
    assert_eq!(hub.stdout("remove-pipeline add"), "removed add\n");
    std::fs::remove_file(hub.folder.path("base.pipeline.json")).unwrap();
    hub.assert_refused("push cold.pipeline.json", "`base`");
    hub.assert_refused("assign cold-room --all --none", "cannot be used with");
}

#[tokio::test]
async fn devices_and_their_results_are_listed_with_their_text_escaped() {
    let hub = HubProcess::hub().await;
    let key = hub.stdout("add van --label fleet=north --location -33.9,151.2");
    let van = ApiClient::at(hub.url.clone()).with_key(key.trim());
    for number in 0..3 {
        let text = format!("{number}\n\u{1b}[2J\u{9b}");
        let result = json!({ "id": number.to_string(), "pipeline_name": text, "output": text });
        van.post("/api/v1/edge/results", result).await;
    }
    let results = hub.stdout("results van --limit 2");
    assert_eq!(results.lines().count(), 3, "{results}");
    assert!(results.lines().nth(1).unwrap().ends_with(r#""2\n\u001b[2J\u009b""#), "{results}");
    let as_json = hub.run("results --json");
    assert_eq!(as_json.json()["results"][2]["output"], "0\n\u{1b}[2J\u{9b}");
    assert!(![results, as_json.out].concat().contains(['\u{1b}', '\u{9b}']));

    hub.stdout("code shop");
    let devices = hub.stdout("devices --label fleet=north");
    let cells: Vec<&str> = devices.lines().skip(1).flat_map(str::split_whitespace).collect();
    assert!(
        matches!(cells[..], ["van", "online", _, "3", "-", "0", "-", "fleet=north", "-", "-"]),
        "{devices}"
    );
    assert!(hub.stdout("update van --label fleet=south").contains("-33.9,151.2"));
    assert_eq!(hub.run("devices van --json").json()["labels"], json!({ "fleet": "south" }));
    assert_eq!(hub.run("events van --kind alert --json").json()["events"], json!([]));

    assert_eq!(hub.stdout("revoke van"), "revoked the key of van\n");
    assert_eq!(van.send(Method::GET, "/api/v1/health", None).await.0, 401);
    assert!(hub.folder.path(hub.stdout("backup").trim()).is_file());
    hub.stdout("remove van");
    hub.assert_refused("results van", "hub.device_unknown");
    hub.assert_refused("remove ..", "is not a name");
    HubProcess::start(&[]).await.assert_refused("devices", "this host is not a hub");
}

#[tokio::test(flavor = "multi_thread")]
async fn conflict_with_a_device_is_shown_and_settled_with_the_printed_command() {
    let hub = HubProcess::hub().await;
    let code = json!({ "code": hub.stdout("code van").trim() });
    let credentials = ApiClient::at(hub.url.clone()).post("/api/v1/edge/enrol", code).await;
    let settings = [
        format!("host.data={}", hub.folder.path("van").display()),
        format!("edge.cloud_url={}", hub.url),
        format!("edge.api_key={}", credentials["key"].as_str().unwrap()),
        "edge.auto_sync=false".to_owned(),
    ];
    let config = Layers::new().settings(settings.iter().map(String::as_str)).unwrap().config().unwrap();
    let host = Host::start(config).await.unwrap();
    let device = host.device.as_ref().unwrap();
    device.set_shared("settings/LIMIT", Some(6.into())).await.unwrap();
    hub.stdout("set van settings/LIMIT -8");
    device.sync().await.unwrap();

    let conflicts = hub.stdout("conflicts van");
    assert!(conflicts.starts_with("settings/LIMIT in van: 2 versions\n"), "{conflicts}");
    let command = conflicts.lines().find(|line| line.contains("--keep device")).unwrap();
    let words: Vec<&str> = command.split_whitespace().skip(1).collect();
    assert_eq!(hub.folder.kailash(&words).code, 0, "{command}");
    assert_eq!(hub.stdout("entries van --prefix settings/"), "settings/LIMIT\t6\n");
    assert_eq!(hub.run("conflicts van").err, "there are no conflicts\n");
    hub.stdout("unset van settings/LIMIT");
    device.sync().await.unwrap();
    assert_eq!(device.shared("settings/LIMIT").unwrap(), None);
    host.stop().await;
}
