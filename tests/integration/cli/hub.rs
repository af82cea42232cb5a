//! `kailash hub` against one hub, with a device of Kailash and one of FlowMason.

use kailash_host_api::testing::start_host;
use kailash_test_support::{
    host::{HostProcess, SERVE},
    http_client::ApiClient,
};
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::cli::support::{CommandOutput, Folder};

fn start_with(arguments: &[&str]) -> HostProcess {
    let folder = Folder::new();
    HostProcess::serve(&folder, folder.command(&SERVE).args(arguments))
}

fn start_hub() -> HostProcess {
    start_with(&["--set", "devices.keep_days=90"])
}

/// Runs `kailash hub` with the words of `line`.
fn run(hub: &HostProcess, line: &str) -> CommandOutput {
    let words: Vec<&str> = ["hub", "--url", hub.url.as_str()].into_iter().chain(line.split(' ')).collect();
    hub.folder.kailash(&words)
}

fn stdout(hub: &HostProcess, line: &str) -> String {
    let output = run(hub, line);
    assert_eq!(output.code, 0, "{line}: {output:?}");
    output.out
}

fn assert_refused(hub: &HostProcess, line: &str, expected: &str) {
    let output = run(hub, line);
    assert!(output.code == 2 && output.out.is_empty() && output.err.contains(expected), "{output:?}");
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
    let hub = start_hub();
    hub.folder.write("base.pipeline.json", logging("base", "it is {{input.c}} degrees").to_string());
    let mut child = json!({
        "name": "cold-room", "version": "1.0.0", "extends": "base", "sample_input": { "c": 4 }, "stages": [],
    });
    hub.folder.write("cold.pipeline.json", child.to_string());
    assert_eq!(stdout(&hub, "push cold.pipeline.json --base 0"), "pushed cold-room: version 1, with base\n");
    assert_refused(&hub, "publish cold-room", "hub.untested");
    let failed = run(&hub, r#"test cold-room --inputs {"other":1}"#);
    assert!(failed.code == 1 && failed.out.starts_with("version 1 of cold-room failed\n"), "{failed:?}");
    assert!(stdout(&hub, "test cold-room").starts_with("version 1 of cold-room passed\n"));
    assert_eq!(stdout(&hub, "publish cold-room"), "cold-room: version 1 is published, for no device\n");
    let assigned = stdout(&hub, "assign cold-room --label fleet=north");
    assert_eq!(assigned, "cold-room: version 1 is published, for devices with fleet=north\n");

    child["version"] = "1.1.0".into();
    hub.folder.write("cold.pipeline.json", child.to_string());
    assert_refused(&hub, "push cold.pipeline.json --base 0", "hub.base_version");
    stdout(&hub, "push cold.pipeline.json --base 1");
    stdout(&hub, "test cold-room 2");
    assert_eq!(run(&hub, "publish cold-room 2 --json").json()["published"], 2);
    assert!(stdout(&hub, "rollback cold-room").starts_with("cold-room: version 1 is published"));
    let versions = stdout(&hub, "pipelines cold-room");
    let states: Vec<_> = versions.lines().skip(2).filter_map(|line| line.rsplit(' ').next()).collect();
    assert_eq!(states, ["passed", "published"], "{versions}");

    hub.folder.write(
        "add.yaml",
        "format: \"1.0\"\nnodes:\n  sum: {type: Expression, config: {expression: 1 + 2}}\n",
    );
    assert_eq!(stdout(&hub, "push add.yaml"), "pushed add: version 1\n");
    assert_eq!(stdout(&hub, "pipelines").lines().count(), 3);
    assert_eq!(stdout(&hub, "remove-pipeline add"), "removed add\n");
    std::fs::remove_file(hub.folder.path("base.pipeline.json")).unwrap();
    assert_refused(&hub, "push cold.pipeline.json", "`base`");
    assert_refused(&hub, "assign cold-room --all --none", "cannot be used with");
}

#[tokio::test]
async fn devices_and_their_results_are_listed_with_their_text_escaped() {
    let hub = start_hub();
    let key = stdout(&hub, "add van --label fleet=north --location -33.9,151.2");
    let van = ApiClient::at(hub.url.clone()).with_key(key.trim());
    for number in 0..3 {
        let text = format!("{number}\n\u{1b}[2J\u{9b}");
        let result = json!({ "id": number.to_string(), "pipeline_name": text, "output": text });
        van.post("/api/v1/edge/results", result).await;
    }
    let results = stdout(&hub, "results van --limit 2");
    assert_eq!(results.lines().count(), 3, "{results}");
    assert!(results.lines().nth(1).unwrap().ends_with(r#""2\n\u001b[2J\u009b""#), "{results}");
    let as_json = run(&hub, "results --json");
    assert_eq!(as_json.json()["results"][2]["output"], "0\n\u{1b}[2J\u{9b}");
    assert!(![results, as_json.out].concat().contains(['\u{1b}', '\u{9b}']));

    stdout(&hub, "code shop");
    let devices = stdout(&hub, "devices --label fleet=north");
    let cells: Vec<&str> = devices.lines().skip(1).flat_map(str::split_whitespace).collect();
    assert!(
        matches!(cells[..], ["van", "online", _, "3", "-", "0", "-", "fleet=north", "-", "-", "unknown"]),
        "{devices}"
    );
    assert!(stdout(&hub, "update van --label fleet=south").contains("-33.9,151.2"));
    assert_eq!(run(&hub, "devices van --json").json()["labels"], json!({ "fleet": "south" }));
    assert_eq!(run(&hub, "events van --kind alert --json").json()["events"], json!([]));

    assert_eq!(stdout(&hub, "revoke van"), "revoked the key of van\n");
    assert_eq!(van.send(Method::GET, "/api/v1/health", None).await.0, 401);
    assert!(hub.folder.path(stdout(&hub, "backup").trim()).is_file());
    stdout(&hub, "remove van");
    assert_refused(&hub, "results van", "hub.device_unknown");
    assert_refused(&hub, "remove ..", "is not a name");
    assert_refused(&start_with(&[]), "devices", "this host is not a hub");
}

#[tokio::test(flavor = "multi_thread")]
async fn conflict_with_a_device_is_shown_and_settled_with_the_printed_command() {
    let hub = start_hub();
    let code = json!({ "code": stdout(&hub, "code van").trim() });
    let credentials = ApiClient::at(hub.url.clone()).post("/api/v1/edge/enrol", code).await;
    let settings = [
        format!("host.data={}", hub.folder.path("van").display()),
        format!("edge.cloud_url={}", hub.url),
        format!("edge.api_key={}", credentials["key"].as_str().unwrap()),
        "edge.auto_sync=false".to_owned(),
    ];
    let host = start_host(&settings).await.unwrap();
    let device = host.device.as_ref().unwrap();
    device.set_shared("settings/LIMIT", Some(6.into())).await.unwrap();
    stdout(&hub, "set van settings/LIMIT -8");
    device.sync().await.unwrap();

    let conflicts = stdout(&hub, "conflicts van");
    assert!(conflicts.starts_with("settings/LIMIT in van: 2 versions\n"), "{conflicts}");
    let command = conflicts.lines().find(|line| line.contains("--keep device")).unwrap();
    let words: Vec<&str> = command.split_whitespace().skip(1).collect();
    assert_eq!(hub.folder.kailash(&words).code, 0, "{command}");
    assert_eq!(stdout(&hub, "entries van --prefix settings/"), "settings/LIMIT\t6\n");
    assert_eq!(run(&hub, "conflicts van").err, "there are no conflicts\n");
    stdout(&hub, "unset van settings/LIMIT");
    device.sync().await.unwrap();
    assert_eq!(device.shared("settings/LIMIT").unwrap(), None);
    host.stop().await;
}
