//! The commands that cache, run and list pipelines.

use std::{net::TcpListener, os::unix::fs::PermissionsExt, process::Stdio};

use kailash_test_support::{
    host::HostProcess,
    process::{KillOnDrop, signal},
    wait::block_until,
};
use serde_json::{Value as Json, json};

use super::{EdgeFolder, assert_fails, output_of};
use crate::cli::support::CommandOutput;

fn statuses(site: &EdgeFolder) -> Json {
    let listed = site.json(&["list", "-r"]);
    listed["results"].as_array().unwrap().iter().map(|result| result["status"].clone()).collect()
}

/// Caches, runs, lists and clears, and checks each answer.
fn check_daily_use(site: &EdgeFolder) {
    let cached = site.edge(&["cache", "label.json"]);
    assert!(cached.out.starts_with("cached label 1.0.0 ("), "{cached:?}");
    let run = site.edge(&["run", "label", "-j", r#"{"celsius": 4}"#]);
    assert_eq!((run.code, &run.json()["output"]), (0, &json!({ "text": "4 C" })), "{run:?}");
    site.folder.write("inputs.json", r#"{"celsius": 5}"#);
    assert_eq!(site.edge(&["run", "label.json", "-i", "inputs.json", "-o", "result.json"]).code, 0);
    assert!(site.folder.read("result.json").contains("\"5 C\""));

    let failing = json!({ "name": "failing", "stages": [
        { "id": "bad", "component_type": "logger", "config": { "message": "{{input.absent}}" } },
    ]});
    site.folder.write("failing.json", failing.to_string());
    let failed = site.edge(&["run", "failing.json", "-i", "inputs.json"]);
    assert_fails(&failed, 1, "stage `bad`");
    assert_eq!(failed.json()["status"], "failed");
    assert_fails(&site.edge(&["run", "lable"]), 1, "did you mean `label`?");
    assert_fails(&site.edge(&["run", "label", "-j", "[1]"]), 1, "must be a JSON object");
    assert_fails(&site.edge(&["sync"]), 1, "the device has no hub");
    assert_fails(&site.edge(&["cache", "label.json", "-n", "../escaped"]), 2, "workflow.name");

    assert_eq!(statuses(site), json!(["failed", "completed", "completed"]));
    let listed = site.edge(&["list"]).out;
    assert!(
        listed.contains("label  1.0.0    local") && listed.contains("Results: 3 stored, 3 pending"),
        "{listed}"
    );
    assert_eq!(site.json(&["clear-cache", "--pipelines"]), json!({ "pipelines": 1 }));
    let status = site.json(&["status"]);
    assert_eq!((&status["cached_pipelines"], &status["pending_results"]), (&json!(0), &json!(3)));
}

#[test]
fn commands_work_without_a_device_process() {
    let site = EdgeFolder::new();
    check_daily_use(&site);
    assert!(site.edge(&["status"]).out.contains("not running"));
}

#[test]
fn commands_reach_a_running_device_that_requires_keys_and_outlive_its_crash() {
    // The path of the socket does not fit into a socket address.
    let site = EdgeFolder { data: "long-".repeat(30), ..EdgeFolder::new() };
    assert_eq!(site.folder.kailash(&["keys", "--data", &site.data, "add", "client"]).code, 0);
    let device = site.start(&["serve", "-h", "localhost"]);
    let url = device.url.clone();
    assert_fails(&site.folder.kailash(&["data", "status", "--url", &url]), 2, "key.none");
    let socket = site.folder.path(&site.data).join("control.sock");
    assert_eq!(socket.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    check_daily_use(&site);
    assert_eq!(site.json(&["status"])["running"], true);
    assert_fails(&site.edge(&["run", "label.json", "-m", "phi"]), 1, "cannot change `llm_model`");
    assert_fails(&site.edge(&["start", "-p", "0"]), 2, "log.locked");
    drop(device);

    let status = site.json(&["status"]);
    assert_eq!((&status["running"], &status["stored_results"]), (&json!(false), &json!(3)));
    let device = site.start(&["start"]);
    assert_eq!(site.json(&["status"])["running"], true);
    device.stop_blocking();
    assert!(!socket.exists());
}

#[test]
fn concurrent_commands_take_turns_with_the_folder() {
    let site = EdgeFolder::new();
    site.json(&["cache", "label.json"]);
    let spawn =
        |_| site.command(&["run", "label", "-j", r#"{"celsius": 4}"#]).stdout(Stdio::null()).spawn().unwrap();
    assert!([(); 3].map(spawn).iter_mut().all(|run| run.wait().unwrap().success()));
    assert_eq!(statuses(&site), json!(["completed", "completed", "completed"]));
}

#[test]
fn start_waits_for_a_command_and_reading_resumes_nothing() {
    let site = EdgeFolder::new();
    let service = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", service.local_addr().unwrap());
    let stage =
        json!({ "id": "open", "component_type": "http_request", "config": { "url": url, "method": "POST" } });
    site.folder.write("valve.json", json!({ "name": "valve", "stages": [stage] }).to_string());
    site.json(&["cache", "valve.json"]);
    let command = KillOnDrop(site.command(&["run", "valve"]).stdout(Stdio::null()).spawn().unwrap());
    let request = service.accept().unwrap();
    let mut device = HostProcess::spawn(&site.folder, &site.command(&["start", "-p", "0"]));
    let is_waiting = || device.log().lines().any(|line| line.starts_with("waiting for the process"));
    block_until("the device waits for the command", is_waiting);
    drop(request);
    device.block_until_serving();
    let url = device.url.clone();
    drop(command);

    let added = site.folder.kailash(&[
        "schedule",
        "add",
        "tick",
        "--workflow",
        "valve",
        "--every",
        "0.5",
        "--url",
        &url,
    ]);
    assert_eq!(added.code, 0, "{added:?}");
    let _unanswered = service.accept().unwrap();
    drop(device);
    for _ in 0..3 {
        assert_eq!(statuses(&site), json!(["failed"]), "the interrupted run of the schedule stays open");
    }
}

#[test]
fn reading_starts_no_member_of_a_cluster() {
    let site = EdgeFolder::new();
    let mut status = site.command(&["status"]);
    let output = output_of(status.env("KAILASH_CLUSTER__LISTEN", "127.0.0.1:0"));
    assert_eq!(output.code, 0, "{output:?}");
    assert!(!site.folder.path("data/cluster").exists());
}

#[test]
fn cached_pipeline_keeps_what_it_needs_from_its_folder_and_from_the_device() {
    let site = EdgeFolder::new();
    let set = |id: &str| json!({ "id": id, "component_type": "variable_set", "config": { "name": id, "value": id } });
    let call = |id: &str, after: &[&str]| json!({ "id": id, "component_type": "subpipeline", "config": { "pipeline_id": id }, "depends_on": after });
    site.folder.write("first.json", json!({ "name": "cached", "stages": [set("from_device")] }).to_string());
    site.folder.write(
        "beside.pipeline.json",
        json!({ "name": "beside", "stages": [set("from_folder")] }).to_string(),
    );
    let outer = json!({ "name": "outer", "stages": [call("cached", &[]), call("beside", &["cached"])] });
    site.folder.write("outer.json", outer.to_string());
    assert_fails(&site.edge(&["cache", "outer.json"]), 2, "`cached`");
    site.json(&["cache", "first.json"]);
    site.json(&["cache", "outer.json"]);
    std::fs::remove_file(site.folder.path("beside.pipeline.json")).unwrap();
    let run = site.json(&["run", "outer"]);
    assert!(run["output"].to_string().contains("from_folder"), "{run}");
}

#[test]
fn cached_workflow_keeps_its_subflows() {
    let site = EdgeFolder::new();
    let document =
        |node: Json| json!({ "format": "2.0", "name": "outer", "nodes": { "part": node } }).to_string();
    site.folder
        .write("part.json", document(json!({ "type": "Expression", "config": { "expression": "6 * 7" } })));
    site.folder
        .write("outer.json", document(json!({ "type": "Subflow", "config": { "file": "part.json" } })));

    site.json(&["cache", "outer.json"]);
    std::fs::remove_file(site.folder.path("part.json")).unwrap();

    assert_eq!(site.json(&["run", "outer"])["output"]["part:part"]["result"], 42);
}

#[test]
fn timeout_and_ctrl_c_end_a_run_that_waits_and_both_are_stored() {
    let site = EdgeFolder::new();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let pipeline = json!({ "name": "waiting", "stages": [
        { "id": "fetch", "component_type": "http_request", "config": { "url": url } },
    ]});
    site.folder.write("waiting.json", pipeline.to_string());
    let interrupt = || {
        let run = site
            .command(&["run", "waiting.json"])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let _unanswered = silent.accept().unwrap();
        signal(&run, "-INT");
        let output = CommandOutput::from_output(run.wait_with_output().unwrap());
        assert_eq!((output.code, &output.json()["status"]), (1, &json!("cancelled")), "{output:?}");
    };
    interrupt();
    let device = site.start(&["start"]);
    interrupt();
    drop(device);
    let timed_out = site.edge(&["run", "waiting.json", "--set", "execution_timeout=1"]);
    assert_eq!(
        (timed_out.code, &timed_out.json()["error_code"]),
        (1, &json!("run.timeout")),
        "{timed_out:?}"
    );
    assert_eq!(statuses(&site), json!(["failed", "cancelled", "cancelled"]));
}

#[test]
fn start_is_refused_on_an_open_address_a_used_port_and_an_unusable_folder() {
    let site = EdgeFolder::new();
    assert_fails(&site.edge(&["serve", "-h", "0.0.0.0", "-p", "0"]), 2, "there is no API key");
    let used_port = site.closing_url.rsplit(':').next().unwrap();
    assert_fails(&site.edge(&["start", "-p", used_port]), 2, "`--port 0`");
    let under_a_file =
        output_of(&mut site.folder.command(&["edge", "-d", "label.json/data", "start", "-p", "0"]));
    assert_fails(&under_a_file, 2, "--data-dir");
    assert!(site.edge(&["serve", "--help"]).out.contains("-h, --host"));
    assert!(site.edge(&["start", "-h"]).out.contains("-h, --host"));
}
