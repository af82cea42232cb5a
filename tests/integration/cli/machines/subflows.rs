//! Sub-flows on a host, which has none of their files.

use serde_json::{Value, json};

use super::{append, lines};
use crate::cli::{site, support::Folder};

const COUNTER: &str = r#"
format: "2.0"
vars: { name: null, factor: 1 }
inputs: { parts: { to: own.data } }
outputs: { totals: { from: label } }
nodes:
  own: { type: Filter, config: { condition: press == vars.name } }
  total: { type: State, from: own, config: { initial: 0, update: state + 1 } }
  label: { type: Expression, from: total, config: { expression: "[item.press, item.state * vars.factor]" } }
"#;

const HALL: &str = r#"
format: "2.0"
name: hall
nodes:
  read: { type: JSONLinesReader, config: { file_path: parts.jsonl, follow: true } }
  presses: { type: Subflow, from: read, config: { file: counter.yaml, each: presses.json } }
  log: { type: JSONLinesWriter, from: presses, config: { file_path: totals.jsonl, append: true } }
"#;

fn hall() -> Folder {
    let folder = Folder::with("parts.jsonl", "");
    folder.write("plant/hall.yaml", HALL);
    folder.write("plant/counter.yaml", COUNTER);
    folder.write("plant/presses.json", r#"["north"]"#);
    folder
}

#[test]
fn applied_folder_takes_a_further_row_and_keeps_the_other_states() {
    let folder = hall();
    let host = site::start(&folder, &[]);
    let count = |press: &str| {
        let known = lines(&folder, "totals.jsonl").len();
        append(&folder, "parts.jsonl", &format!("{}\n", json!({"press": press})));
        let line =
            host.wait("the part is counted").blocking(|| lines(&folder, "totals.jsonl").get(known).cloned());
        serde_json::from_str::<Value>(&line).unwrap()
    };

    host.ok("apply plant");
    assert_eq!(count("north"), json!(["north", 1]));

    folder.write("plant/presses.json", r#"[{"name": "south"}, {"name": "north", "factor": 10}]"#);
    host.ok("apply plant");
    assert_eq!(count("south"), json!(["south", 1]));
    assert_eq!(count("north"), json!(["north", 20]));
    assert!(!host.ok("workflow list").contains("counter"));
}

#[test]
fn changed_cell_reaches_a_tag_that_is_computed_for_each_item() {
    let folder = hall();
    let write = json!({"file_path": "{{ vars.factor }}-{{ press }}.jsonl", "append": true});
    let counter = json!({
        "format": "2.0",
        "vars": {"name": null, "factor": 1},
        "inputs": {"parts": {"to": "write.item"}},
        "nodes": {"write": {"type": "JSONLinesWriter", "config": write}},
    });
    folder.write("plant/counter.yaml", counter.to_string());
    folder.write("plant/hall.yaml", HALL.split_once("  log:").unwrap().0);
    let host = site::start(&folder, &[]);

    for factor in [1, 2] {
        folder.write("plant/presses.json", json!([{"name": "north", "factor": factor}]).to_string());
        host.ok("flow deploy plant/hall.yaml");
        append(&folder, "parts.jsonl", "{\"press\": \"a\"}\n");

        let file = format!("{factor}-a.jsonl");
        host.wait("the part is in the file of this version").blocking(|| lines(&folder, &file).pop());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_of_a_host_registers_only_the_outer_document_and_folds_it() {
    let host = site::start(&hall(), &["--set", "workflows.folder=plant"]);
    let ids = async |query: &str| {
        let layout = host.get(&format!("/workflows/hall/layout{query}")).await;
        Vec::from_iter(layout["nodes"].as_array().unwrap().iter().map(|node| node["id"].clone()))
    };

    assert_eq!(host.get("/workflows").await["workflows"].as_array().unwrap().len(), 1);
    assert_eq!(ids("").await, ["read", "presses", "log"]);
    assert_eq!(ids("?open=presses").await, ["read", "presses:north", "log"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn host_reads_no_file_for_a_document_that_it_receives() {
    let host = site::start(&hall(), &[]);
    let part = json!({"type": "Subflow", "config": {"file": "plant/counter.yaml", "vars": {"name": "a"}}});

    let (status, problem) = host.register("sent", &json!({"format": "2.0", "nodes": {"part": part}})).await;

    assert_eq!(status, 422);
    assert!(problem.to_string().contains("subflow.file"), "{problem}");
}

#[test]
fn policy_applies_to_the_nodes_inside() {
    let types = r#"nodes.types=["JSONLinesReader", "JSONLinesWriter", "Filter", "Expression"]"#;
    let host = site::start(&hall(), &["--set", types]);

    let refused = host.expect(2, "workflow deploy plant/hall.yaml");

    assert!(refused.err.contains("presses:north:total"), "{refused:?}");
}

mod needs_pymodbus {
    use std::collections::BTreeSet;

    use kailash_test_support::{free_address, site::python_server};

    use super::{
        super::{recipe, start, wait_for},
        *,
    };
    use crate::repository;

    #[test]
    fn switchboard_recipe_reads_twenty_meters_through_a_kill() {
        let address = free_address();
        let _meter = python_server("modbus", &["tcp", &address]);
        let folder = recipe("switchboard");
        folder.write("switchboard/meter.yaml", repository::read("examples/recipes/switchboard/meter.yaml"));
        // The server has only two units.
        let table = repository::read("examples/recipes/switchboard/meters.csv");
        let names = table.lines().skip(1).filter_map(|row| row.split(',').next());
        let rows: String = names.map(|name| format!("{name},{address}\n")).collect();
        folder.write("switchboard/meters.csv", format!("name,address\n{rows}"));

        for _ in 0..2 {
            let known = folder.logged("energy").len();
            let flow = start(&folder, &["--var", "every=200ms"]);
            wait_for(&flow, "each meter has a further reading", || {
                let rows = folder.logged("energy").into_iter().skip(known);
                let good = rows.filter(|row| row["quality"] == "good");
                BTreeSet::from_iter(good.map(|row| row["meter"].to_string())).len() == 20
            });
        }

        let readings = folder.logged("energy");
        assert_eq!(BTreeSet::from_iter(readings.iter().map(Value::to_string)).len(), readings.len());
    }
}
