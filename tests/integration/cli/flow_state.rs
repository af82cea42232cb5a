//! The state of flow nodes survives a kill of `kailash flow run` at any time.

use std::{fs, io::Read, process::Stdio};

use kailash_test_support::{
    process::{KillOnDrop, signal},
    wait::block_until,
};
use serde_json::{Value, json};

use crate::cli::support::Folder;

const RUN: [&str; 6] = ["flow", "run", "flow.yaml", "--keep", "keep", "--json"];

/// Creates a folder with a file of `count` items and a flow from that file through `node` to a log. The durable links
/// hold 40 items.
fn folder_with(count: u64, node: &str, (input, output): (&str, &str)) -> Folder {
    let document = format!(
        r#"
format: "1.0"
nodes:
  read: {{ type: JSONLinesReader, config: {{ file_path: in.jsonl }} }}
  node: {node}
  log: {{ type: JSONLinesLog, config: {{ folder: out }} }}
  progress: {{ type: JSONLinesLog, config: {{ folder: progress }} }}
connections:
  - {{ from: read.data, to: node.{input}, stream: {{ qos: durable, capacity: 40 }} }}
  - {{ from: read.data, to: progress.data, stream: durable }}
  - {{ from: node.{output}, to: log.data, stream: {{ qos: durable, capacity: 40 }} }}
"#
    );
    let folder = Folder::with("flow.yaml", document);
    folder.write("in.jsonl", (0..count).map(|n| format!("{}\n", item(n))).collect::<String>());
    folder
}

fn item(n: u64) -> Value {
    json!({"n": n, "key": n % 700})
}

fn start(folder: &Folder) -> KillOnDrop {
    KillOnDrop(folder.command(&RUN).stdout(Stdio::null()).spawn().unwrap())
}

/// Kills the flow several times as it progresses, then runs it to its end. Returns the logged items.
fn run_with_kills(folder: &Folder) -> Vec<Value> {
    // The file source would eventually end the flow. A second source prevents that, and ends when its config changes.
    let document = folder.read("flow.yaml");
    let with_clock = |config: &str| {
        let clock = format!(
            "nodes:\n  clock: {{ type: Timer, config: {{ every: 1{config} }} }}\n  tick: {{ type: Expression, config: {{ expression: t }} }}"
        );
        document.replace("nodes:", &clock) + "  - { from: clock.ticks, to: tick.t, stream: true }\n"
    };
    folder.write("flow.yaml", with_clock(""));
    for lines in [1, 150, 400, 750, 1000, 1300] {
        let _flow = start(folder);
        block_until("more items are read", || folder.logged_count("progress") >= lines);
    }
    folder.write("flow.yaml", with_clock(", count: 1"));
    let output = folder.kailash(&RUN);
    assert_eq!(output.code, 0, "{output:?}");
    assert_eq!(folder.logged("progress"), (0..1500).map(item).collect::<Vec<_>>());
    folder.logged("out")
}

#[test]
fn distinct_persists_its_keys() {
    let node = "{ type: Expression, config: { expression: it }, flow: { distinct: key } }";
    let logged = run_with_kills(&folder_with(1500, node, ("it", "result")));
    assert_eq!(logged, (0..700).map(item).collect::<Vec<_>>());
}

#[test]
fn distinct_persists_the_keys_of_all_replicas() {
    let node = "{ type: Expression, config: { expression: it }, flow: { distinct: key, replicas: 3 } }";
    let logged = run_with_kills(&folder_with(1500, node, ("it", "result")));
    let mut keys: Vec<_> = logged.iter().map(|line| line["key"].as_u64().unwrap()).collect();
    keys.sort_unstable();
    assert_eq!(keys, (0..700).collect::<Vec<_>>());
}

#[test]
fn delay_releases_each_item_once_and_in_order() {
    let logged =
        run_with_kills(&folder_with(1500, "{ type: Delay, config: { seconds: 0.3 } }", ("data", "data")));
    assert_eq!(logged, (0..1500).map(item).collect::<Vec<_>>());
}

#[test]
fn aggregate_counts_each_item_once() {
    let node = "{ type: Aggregate, config: { group_by: [key], metrics: { sum: { op: sum, field: n } } } }";
    let group = |key: u64| json!({"key": key, "sum": (key..1500).step_by(700).sum::<u64>()});
    let logged = run_with_kills(&folder_with(1500, node, ("data", "result")));
    assert_eq!(logged, [(0..700).map(group).collect::<Value>()]);
}

#[test]
fn window_emits_the_same_windows() {
    let node = "{ type: Window, config: { size: 170, step: 100 } }";
    let window = |index: u64| json!({"index": index, "items": (100 * index..1500).take(170).map(item).collect::<Value>()});
    let logged = run_with_kills(&folder_with(1500, node, ("data", "windows")));
    assert_eq!(logged, (0..15).map(window).collect::<Vec<_>>());
}

#[test]
fn a_flow_that_is_killed_after_its_end_is_not_run_again() {
    // The result is larger than a pipe, so the process blocks while it prints, after it has removed its ledgers.
    let node = "{ type: Aggregate, config: { metrics: { text: { op: last, field: text } } } }";
    let folder = folder_with(0, node, ("data", "result"));
    let text = "x".repeat(2 << 20);
    folder.write("in.jsonl", json!({"text": text}).to_string());
    let mut flow = KillOnDrop(folder.command(&RUN).stdout(Stdio::piped()).spawn().unwrap());
    flow.0.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    drop(flow);

    let output = folder.kailash(&RUN);
    assert!(output.code == 0 && output.err.contains("had ended"), "{}", output.err);
    assert!(output.json()["results"]["node"]["result"][0]["text"] == text);
    assert_eq!(folder.logged("progress").len(), 1);
    let remaining: Vec<_> =
        fs::read_dir(folder.path("keep")).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(remaining, ["lock"]);

    assert_eq!(folder.kailash(&RUN).code, 0);
    assert_eq!(
        folder.logged("progress").len(),
        2,
        "after an exit with status 0 the flow starts from the beginning"
    );
}

#[test]
fn log_truncates_output_written_before_its_first_checkpoint() {
    let document = r#"
format: "1.0"
nodes:
  clock: { type: Timer, config: { every: 0.05 } }
  delay: { type: Delay, config: { seconds: 3600 } }
  log: { type: JSONLinesLog, config: { folder: out } }
connections:
  - { from: clock.ticks, to: delay.data, stream: durable }
  - { from: delay.data, to: log.data, stream: durable }
"#;
    let folder = Folder::with("flow.yaml", document);
    let mut flow = start(&folder);
    block_until("the log has a file", || folder.path("out/00000001.jsonl").exists());
    signal(&flow.0, "-TERM");
    assert!(flow.0.wait().unwrap().success());
    // Simulates a kill between this write and its checkpoint.
    folder.write("out/00000001.jsonl", "1\n");
    folder.write("flow.yaml", document.replace("3600", "0.01"));
    let _flow = start(&folder);
    block_until("a tick replaces the line", || folder.read("out/00000001.jsonl").starts_with('{'));
}
