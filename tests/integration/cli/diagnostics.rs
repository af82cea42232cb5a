//! What `kailash run` and `kailash runs show` tell about a run: given values, times, spans and declared outputs.

use serde_json::json;

use crate::cli::support::{ADD, Folder};

/// Fails at the second order.
const PRICES: &str = r#"{"format": "1.0", "nodes": {"price": {"type": "Map", "config": {
    "expression": "total / count",
    "data": [{"total": 30, "count": 3}, {"total": 12, "count": 0, "token": "hush"}]}}}}"#;

const ITEM_LINE: &str = r#"= item: {"total":12,"count":0,"token":"***"}"#;

#[test]
fn run_shows_the_item_and_the_inputs_of_a_failed_node() {
    let folder = Folder::with("prices.json", PRICES);
    let text = folder.kailash(&["run", "prices.json"]);
    assert_eq!(text.code, 1, "{text:?}");
    assert!(text.err.contains(ITEM_LINE) && text.err.contains("= input data: [{"), "{text:?}");
    assert!(!text.err.contains("hush"), "{text:?}");
    let json = folder.kailash(&["run", "prices.json", "--json"]).json();
    let error = &json["errors"][0];
    assert_eq!(error["item"], json!({"total": 12, "count": 0, "token": "***"}));
    assert_eq!(error["inputs"]["data"][1], error["item"]);
}

#[test]
fn events_and_spans_hold_no_given_values() {
    // The warning about a literal secret would quote its line.
    let prices = PRICES.replace("token", "note");
    let run =
        Folder::with("prices.json", prices).kailash(&["-vvv", "run", "prices.json", "--json", "--events"]);
    assert!(run.err.contains("expression.eval") && !run.err.contains("\"total\""), "{run:?}");
}

#[test]
fn runs_show_has_times_and_given_values_and_runs_events_has_no_values() {
    let folder = Folder::with("prices.json", PRICES);
    assert_eq!(folder.kailash(&["run", "prices.json", "--journal", "j"]).code, 1);
    let shown = folder.kailash(&["runs", "--journal", "j", "show", "last"]);
    let line = shown.out.lines().find(|line| line.starts_with("  failed    price  at ")).expect(&shown.out);
    assert!(line.contains(" took ") && line.contains('#'), "{line}");
    assert!(shown.out.contains(ITEM_LINE) && !shown.out.contains("hush"), "{shown:?}");
    let json = folder.kailash(&["runs", "--journal", "j", "show", "last", "--json"]).json();
    let node = &json["nodes"][0];
    assert_eq!((&node["unit"], &node["error"]["item"]["total"]), (&json!("price"), &json!(12)));
    assert!(node["started_at"].is_string() && node["duration_ms"].is_number(), "{node}");
    let events = folder.kailash(&["runs", "--journal", "j", "events", "last"]);
    assert!(events.out.contains("expression.eval") && !events.out.contains("token"), "{events:?}");
}

#[test]
fn verbose_run_logs_each_span_once_with_its_duration() {
    let folder = Folder::with("add.json", ADD);
    assert_eq!(folder.kailash(&["run", "add.json"]).err, "");
    let log = folder.kailash(&["-v", "run", "add.json"]).err;
    let closed: Vec<&str> = log.lines().filter(|line| line.contains(": close")).collect();
    let [node, run] = closed[..] else { panic!("{log}") };
    assert!(node.contains("node{unit=\"sum\" attempt=1 outcome=\"finished\" duration_ms="), "{node}");
    assert!(run.contains("workflow=\"add\"") && run.contains("status=\"completed\" duration_ms="), "{run}");
    assert!(!log.contains("otel."), "{log}");
}

#[test]
fn run_shows_declared_outputs_beside_the_results() {
    let declared =
        ADD.replace(r#""format": "1.0","#, r#""format": "1.1", "outputs": {"total": "sum.result"},"#);
    let folder = Folder::with("declared.json", declared);
    let text = folder.kailash(&["run", "declared.json"]);
    assert!(text.out.contains("outputs\n    total  3\n"), "{text:?}");
    let json = folder.kailash(&["run", "declared.json", "--json"]).json();
    assert_eq!((&json["outputs"], &json["results"]["sum"]["result"]), (&json!({"total": 3}), &json!(3)));
    folder.write("add.json", ADD);
    assert_eq!(folder.kailash(&["run", "add.json", "--json"]).json().get("outputs"), None);
}

#[test]
fn flow_that_stops_shows_the_failed_item() {
    let flow = json!({"format": "1.0", "on_failure": "fail_fast", "nodes": {
        "read": {"type": "JSONLinesReader", "config": {"file_path": "items.jsonl"}},
        "divide": {"type": "Expression", "config": {"expression": "6 / item.count"}}},
        "connections": [{"from": "read.data", "to": "divide.item", "stream": true}]});
    let folder = Folder::with("flow.json", flow.to_string());
    folder.write("items.jsonl", "{\"count\": 2}\n{\"count\": 0}\n");
    let run = folder.kailash(&["flow", "run", "flow.json"]);
    assert!(run.code == 1 && run.err.contains(r#"= item: {"count":0}"#), "{run:?}");
}
