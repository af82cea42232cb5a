//! Documents that would exhaust the memory fail with a clear error, in a real host and in `kailash run`.

use kailash_test_support::host::{HostProcess, SERVE};
use serde_json::{Map, Value, json};

use crate::cli::support::{ADD, CommandOutput, Folder};

/// Address space limit of the processes. If a value limit is missing, the process dies instead of the machine.
const ADDRESS_SPACE_MIB: u64 = 2048;
const MAX_VALUE_BYTES: &str = "8388608";

fn expression(source: &str) -> Value {
    json!({"type": "Expression", "config": {"expression": source}})
}

/// A document in which `first` feeds the input `input` of a node `last`.
fn feeding(first: &str, last: &Value, input: &str) -> Value {
    json!({"format": "1.0", "nodes": {"first": expression(first), "last": last},
        "connections": [{"from": "first.result", "to": format!("last.{input}")}]})
}

/// A chain of `first` and `count` nodes that each evaluate `step`, with the previous result as `x`.
fn chain(first: &str, step: &str, count: usize) -> Value {
    let node = |index| (format!("n{index}"), expression(if index == 0 { first } else { step }));
    let nodes: Map<String, Value> = (0..=count).map(node).collect();
    let link = |index| json!({"from": format!("n{index}.result"), "to": format!("n{}.x", index + 1)});
    json!({"format": "1.0", "nodes": nodes, "connections": (0..count).map(link).collect::<Vec<_>>()})
}

fn for_each(inner: &str) -> Value {
    json!({"type": "ForEach", "config": {"item": "one.x", "output": "one.result", "max_concurrency": 2,
        "workflow": {"format": "1.0", "nodes": {"one": expression(inner)}}}})
}

fn run(document: &Value) -> CommandOutput {
    let folder = Folder::with("w.json", document.to_string());
    folder.write("rows.jsonl", "1\n".repeat(9999));
    let arguments = ["run", "w.json", "--json", "--max-value-bytes", MAX_VALUE_BYTES];
    CommandOutput::from_output(folder.limited(ADDRESS_SPACE_MIB, &arguments).output().unwrap())
}

fn start_host(folder: &Folder, arguments: &[&str]) -> HostProcess {
    HostProcess::serve(folder, folder.limited(ADDRESS_SPACE_MIB, &SERVE).args(arguments))
}

/// Registers `document`, runs it and returns the response.
async fn execute(host: &HostProcess, name: &str, document: &Value) -> Value {
    let (status, registered) = host.register(name, document).await;
    assert!((200..300).contains(&status), "{name}: {registered}");
    host.post(&format!("/workflows/{name}/execute"), &json!({})).await.1
}

async fn assert_responsive(host: &HostProcess) {
    let response = execute(host, "add", &serde_json::from_str(ADD).unwrap()).await;
    assert_eq!(response["outputs"]["sum"]["result"], 3, "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn host_fails_runs_that_would_exhaust_its_memory_and_stays_responsive() {
    let looped = |body: &str| {
        let template =
            format!("{{% set ns = namespace(v='x') %}}{{% for i in range(9999) %}}{body}{{% endfor %}}");
        json!({"format": "1.0", "nodes": {"fill": {"type": "Template", "config": {"template": template}}}})
    };
    let folder = Folder::new();
    let host = start_host(&folder, &[]);
    for (name, document, code) in [
        ("joined", looped("{% set ns.v = ns.v ~ ns.v %}"), "template.memory"),
        ("block", looped("{% set ns.v %}{{ ns.v }}{{ ns.v }}{% endset %}"), "template.text"),
        ("twice", looped("{% set ns.v = [ns.v, ns.v] %}"), "template.memory"),
        ("deep", looped("{% set ns.v = [ns.v] %}"), "value.depth"),
        ("repeated", chain("[1] * 99999999", "", 0), "expression.memory"),
        ("doubled", chain("'x' * 1000", "[x, x]", 60), "value.repeated"),
    ] {
        let response = execute(&host, name, &document).await;
        let error = &response["errors"][0];
        assert_eq!((&error["kind"], &error["code"]), (&json!("limit"), &json!(code)), "{name}: {error}");
        assert!(error["node"].is_string() && error["hint"].is_string(), "{name}: {error}");
        assert!(response.to_string().len() < 10_000, "{name}");
        assert_responsive(&host).await;
    }
    drop(host);
    assert_responsive(&start_host(&folder, &[])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_applies_its_limit_to_runs_and_their_responses() {
    let folder = Folder::new();
    let host = start_host(&folder, &["--set", &format!("runs.max_value_bytes={MAX_VALUE_BYTES}")]);
    let response = execute(&host, "copies", &chain("'x' * 3000000", "x ~ '!'", 5)).await;
    let error = &response["errors"][0];
    assert_eq!((&error["node"], &error["code"]), (&json!("n2"), &json!("value.memory")), "{error}");
    assert!(error["message"].as_str().unwrap().contains("8 MiB"), "{error}");
    assert!(error["hint"].as_str().unwrap().contains("runs.max_value_bytes"), "{error}");

    let response = execute(&host, "passed", &chain("'x' * 3000000", "x", 5)).await;
    assert_eq!(
        (&response["status"], &response["errors"][0]["code"]),
        (&json!("completed"), &json!("run.outputs"))
    );
    assert!(response.get("outputs").is_none());
}

#[test]
fn shared_and_dropped_values_do_not_add_up() {
    let cycle = json!({"format": "1.0", "nodes": {"turn": expression("('x' * 1000000) ~ (x|default('')|length)")},
        "connections": [{"from": "turn.result", "to": "turn.x", "cycle": {"max_iterations": 12}}]});
    let items = json!({"type": "ForEach", "config": {"item": "n0.x", "output": "n1.result", "max_concurrency": 2,
        "workflow": chain("('x' * 1000000) ~ x", "x|length", 1)}});
    for document in [chain("['x' * 1000] * 1000", "x", 11), cycle, feeding("range(12)", &items, "items")] {
        let output = run(&document);
        assert_eq!(output.code, 0, "{document}: {}", output.err);
    }
}

#[test]
fn nodes_that_multiply_their_input_stop_at_the_limit() {
    let map = json!({"type": "Map", "config": {"expression": "'x' * 1000000"}});
    let window = json!({"type": "Window", "config": {"size": 40_000, "step": 1}});
    let splitter =
        json!({"type": "TextSplitter", "config": {"chunk_size": 100_000, "chunk_overlap": 99_999}});
    let join = json!({"type": "Join", "config": {"on": "k", "max_rows": 1_000_000_000, "right": vec![json!({"k": 1}); 9000]}});
    let streamed = |last: &Value, input: &str| {
        json!({"format": "1.0",
            "nodes": {"read": {"type": "JSONLinesReader", "config": {"file_path": "rows.jsonl"}}, "last": last},
            "connections": [{"from": "read.data", "to": format!("last.{input}"), "stream": true}]})
    };
    for (document, subject) in [
        (feeding("range(9999)", &map, "data"), "the mapped items"),
        (feeding("range(9999) * 8", &window, "data"), "the windows"),
        (feeding("'x' * 1000000", &splitter, "text"), "the chunks"),
        (feeding("[{'k': 1}] * 9000", &join, "left"), "the joined rows"),
        (feeding("range(9999)", &for_each("('x' * 1000000) ~ x"), "items"), "with this output"),
        (streamed(&expression("'x' * 1000000"), "item"), "one batch of items"),
        (streamed(&expression("'x' * 2000"), "item"), "at the end of the stream"),
    ] {
        let output = run(&document);
        assert_eq!(
            (output.code, output.codes()),
            (1, vec!["value.memory".to_owned()]),
            "{subject}: {}",
            output.err
        );
        let error = &output.json()["errors"][0];
        assert!(error["message"].as_str().unwrap().contains(subject), "{error}");
        assert!(error["node"].as_str().unwrap().starts_with("last"), "{error}");
    }
}
