//! Warnings about streams: a field that no item had, values without an order, and items that fill the memory.

use std::{
    io::{BufRead, BufReader},
    process::Stdio,
};

use serde_json::{Value, json};

use crate::cli::support::Folder;

/// A folder with `w.json`, which streams `rows` to the input `input` of `node`.
fn streamed(rows: &str, node: &Value, input: &str) -> Folder {
    let document = json!({"format": "1.0", "name": "w",
        "nodes": {"read": {"type": "JSONLinesReader", "config": {"file_path": "rows.jsonl"}}, "last": node},
        "connections": [{"from": "read.data", "to": format!("last.{input}"), "stream": true}]});
    let folder = Folder::with("w.json", document.to_string());
    folder.write("rows.jsonl", rows);
    folder
}

#[test]
fn a_field_that_no_item_of_a_stream_had_is_reported_once() {
    let row = "{\"price\": 1}\n";
    let filter = json!({"type": "Filter", "config": {"field": "prise", "operator": ">", "value": 0}});
    let switch =
        json!({"type": "Switch", "config": {"condition_field": "prise", "operator": "==", "value": 0}});
    for (node, input) in [(filter, "data"), (switch, "input_data")] {
        let late = row.repeat(2) + "{\"prise\": 1}\n";
        for (rows, warnings) in [(row.repeat(3), 1), (row.repeat(1100), 1), (late, 0), (String::new(), 0)] {
            for command in [&["run", "w.json", "--json"][..], &["flow", "run", "w.json", "--json"]] {
                let output = streamed(&rows, &node, input).kailash(command);
                let counts = ["no item has a field `prise`", "did you mean `price`?"]
                    .map(|text| output.err.matches(text).count());
                assert_eq!((output.code, counts), (0, [warnings; 2]), "{command:?} {node}: {}", output.err);
            }
        }
    }
}

#[test]
fn a_run_logs_a_warning_once_and_a_flow_at_each_tenfold_count() {
    let switch = json!({"type": "Switch", "config": {"operator": ">", "value": 0}});
    let folder = streamed(&"\"n/a\"\n".repeat(25), &switch, "input_data");
    for (command, lines) in [(&["run", "w.json"][..], 1), (&["flow", "run", "w.json"][..], 3)] {
        let output = folder.kailash(command);
        let counts =
            ["`n/a` cannot be compared with `0`", "count=25"].map(|text| output.err.matches(text).count());
        assert_eq!((output.code, counts), (0, [lines, 1]), "{command:?}: {}", output.err);
    }
}

#[test]
fn json_output_lists_the_warnings_also_if_the_log_is_quiet() {
    let row = "{\"price\": \"n/a\"}\n";
    for (field, code, count) in [("price", "compare.value", 3), ("prise", "data.field", 1)] {
        let filter = json!({"type": "Filter", "config": {"field": field, "operator": ">", "value": 0}});
        let output =
            streamed(&row.repeat(3), &filter, "data").kailash(&["run", "w.json", "--json", "--quiet"]);
        let warning = &output.json()["warnings"][0];
        assert_eq!(json!([warning["node"], warning["code"], warning["count"]]), json!(["last", code, count]));
    }
}

#[test]
fn items_that_fill_the_memory_are_reported_with_a_hint() {
    let large = json!({"type": "Map", "config": {"expression": "'x' * 1000000"}});
    assert!(!streamed("1\n", &large, "data").kailash(&["run", "w.json"]).err.contains("held in memory"));
    let folder = streamed(&"1\n".repeat(70), &large, "data");
    let mut run =
        folder.command(&["run", "w.json"]).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(run.stderr.take().unwrap()).lines().map(Result::unwrap);
    let warning = lines.find(|line| line.contains("held in memory"));
    // The run may have ended.
    drop(run.kill());
    run.wait().unwrap();
    let warning = warning.expect("a warning");
    assert!(warning.contains("last") && warning.contains("kailash flow run"), "{warning}");
}
