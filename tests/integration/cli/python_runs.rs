//! `Python` and `Program` nodes in runs, with `into` and `retry`, and at the end of their input.

use serde_json::{Value, json};

use super::python_nodes::{NUMBERS, chain, entry, failures, items};
use crate::cli::{site, support::Folder};

/// Sets a field of the node `n1` in the flow of `folder`.
fn set(folder: &Folder, field: &str, value: Value) {
    let mut flow: Value = serde_json::from_str(&folder.read("flow.json")).unwrap();
    flow["nodes"]["n1"][field] = value;
    folder.write("flow.json", flow.to_string());
}

/// Runs the document of `folder` once, and returns the items of the output `name`.
fn run_once(folder: &Folder, name: &str, options: &[&str]) -> Value {
    let output = folder.kailash(&[&["run", "flow.json", "--output", name], options].concat());
    assert_eq!(output.code, 0, "{output:?}");
    serde_json::from_str(&output.out).unwrap()
}

const BATCHES: &str = r#"
class Pairs:
    def __init__(self):
        self.held = []
    def loop(self, n):
        self.held.append(n)
        if len(self.held) == 2:
            return self.emit_rest()
    def emit_rest(self):
        held, self.held = self.held, []
        return held or None
"#;

#[test]
fn run_and_flow_give_the_same_items_and_the_rest_of_each_key() {
    let pairs = json!({"entry": "Pairs", "key": "item % 3"});
    let folder = chain(&format!("{NUMBERS}{BATCHES}"), &[json!({"entry": "numbers", "count": 4}), pairs]);
    let expected = json!([[0, 3], [1], [2]]);

    assert_eq!(items(&folder), expected);
    assert_eq!(run_once(&folder, "n1.items", &[]), expected);
    assert_eq!(run_once(&folder, "n1.items", &["--runtime", "parallel"]), expected);

    folder.write("flow.json", folder.read("flow.json").replacen('{', r#"{"links": "reliable","#, 1));
    assert_eq!(run_once(&folder, "out.rows_written", &[]), json!(3));
}

#[test]
fn run_takes_a_list_or_one_item_and_names_the_item_that_fails() {
    let folder = chain("def half(n):\n    return 1 / n\n", &[json!({})]);
    assert_eq!(run_once(&folder, "n0.items", &["--param", "n0.data=[2, 4]"]), json!([0.5, 0.25]));
    assert_eq!(run_once(&folder, "n0.items", &["--param", "n0.data=2"]), json!([0.5]));
    assert_eq!(run_once(&folder, "n0.items", &["--param", "n0.data=[]"]), json!([]));

    let failed = folder.kailash(&["run", "flow.json", "--json", "--param", "n0.data=[2, 0]"]);
    let report: Value = serde_json::from_str(&failed.out).unwrap();
    assert_eq!(report["errors"][0]["code"], "python.raised");
    assert_eq!(report["errors"][0]["item"], 0);
}

#[test]
fn into_keeps_each_item_and_the_types_in_it() {
    let code = r#"
import datetime
def days():
    yield from ({"day": datetime.date(2026, 3, n)} for n in (1, 2, 3))
def shifts(item):
    yield from [datetime.timedelta(hours=8)] * (item.pop("day").day - 1)
def show(item):
    return [item["day"].day, str(item["shift"])]
"#;
    let folder = chain(code, &[entry("days"), entry("shifts"), entry("show")]);
    set(&folder, "into", json!("shift"));
    assert_eq!(items(&folder), json!([[1, "None"], [2, "8:00:00"], [3, "8:00:00"], [3, "8:00:00"]]));
}

#[test]
fn into_works_for_a_program() {
    let program =
        json!({"command": ["sh", "-c", r#"while read -r line; do echo '{"items": ["seen"]}'; done"#]});
    let folder = chain(NUMBERS, &[json!({"count": 1}), program]);
    set(&folder, "into", json!("mark"));
    assert_eq!(items(&folder), json!([{"value": 0, "mark": "seen"}]));
    assert_eq!(run_once(&folder, "n1.item", &[]), json!([{"value": 0, "mark": "seen"}]));
}

#[test]
fn retry_keeps_the_order_and_starts_from_the_state_before_the_failure() {
    let code = r#"
class Count:
    def __init__(self, failures):
        self.count = 0
        self.failures = failures
    def setup(self):
        self.calls = {}
    def loop(self, n):
        self.count += 1
        self.calls[n] = self.calls.get(n, 0) + 1
        if n == 1 and self.calls[n] <= self.failures:
            raise ConnectionError
        return [n, self.count]
"#;
    let flow = |failures: u32| {
        let nodes =
            [json!({"entry": "numbers", "count": 3}), json!({"entry": "Count", "failures": failures})];
        let folder = chain(&format!("{NUMBERS}{code}"), &nodes);
        set(&folder, "retry", json!({"max_attempts": 3, "delay_ms": 1}));
        folder
    };

    let recovers = flow(2);
    assert_eq!(items(&recovers), json!([[0, 1], [1, 2], [2, 3]]));
    assert_eq!(run_once(&recovers, "n1.items", &[]), json!([[0, 1], [1, 2], [2, 3]]));

    let gives_up = flow(3);
    assert_eq!(items(&gives_up), json!([[0, 1], [2, 3]]));
    assert_eq!(failures(&gives_up), json!([[1, "python.raised"]]));
}

#[test]
fn apply_takes_a_document_with_inputs_for_a_workflow_and_any_other_for_a_flow() {
    let author =
        Folder::with("node.py", format!("{NUMBERS}def gross(order):\n    return order['net'] * 2\n"));
    let workflow = r#"
format: "2.0"
name: price
inputs:
  order: { type: object, to: price.data }
outputs:
  priced: price.item
nodes:
  price: { type: Python, into: gross, config: { path: node.py, entry: gross } }
"#;
    let flow = r#"
format: "2.0"
name: count
nodes:
  numbers: { type: Python, config: { path: node.py, entry: numbers } }
  log: { type: JSONLinesLog, from: numbers, config: { folder: counts } }
"#;
    author.write("price.yaml", workflow);
    author.write("count.yaml", flow);
    author.write("kailash.yaml", "name: shop\n");

    let folder = Folder::new();
    let site = site::start(&folder, &[]);
    site.ok(&format!("apply {}", author.path("").display()));
    site.ok("flow wait count --timeout 1m");

    let priced = site.kailash(r#"workflow run price --param order={"net":5} --output priced"#);
    assert_eq!(priced.out, "[{\"net\":5,\"gross\":10}]\n", "{priced:?}");
}

#[test]
fn change_to_code_that_cannot_load_fails_and_leaves_the_previous_version_running() {
    let author = Folder::with("broken.py", "import time\ntime.sleep(0.5)\nimport no_such_module\n");
    author.write("good.py", "def loop(item=0):\n    return item\n");
    let folder = Folder::new();
    let site = site::start(&folder, &[]);
    let deploy = |source: &str, stage: &str| {
        let nodes = json!({
            "source": {"type": "Python", "config": {"path": source, "entry": "loop", "fps": 5}},
            "stage": {"type": "Python", "from": "source", "config": {"path": stage, "entry": "loop"}},
        });
        author.write("flow.json", json!({"format": "2.0", "name": "code", "nodes": nodes}).to_string());
        site.kailash(&format!("flow deploy {}", author.path("flow.json").display()))
    };
    assert_eq!(deploy("good.py", "good.py").code, 0);

    for (source, stage) in [("good.py", "broken.py"), ("broken.py", "good.py")] {
        let output = deploy(source, stage);

        assert_ne!(output.code, 0, "{output:?}");
        assert!(output.err.contains("no_such_module"), "{output:?}");
        assert!(site.kailash("flow list").out.contains("running"), "{source}");
    }
}

#[test]
fn writers_and_output_show_arrays_as_lists_on_request() {
    let document = r#"
format: "2.0"
nodes:
  make: { type: PythonCode, config: { code: "import array; result = [array.array('f', [0.1])]" } }
  whole: { type: JSONWriter, from: make, config: { file_path: whole.json, indent: 0, arrays_as_lists: true } }
  lines: { type: JSONLinesWriter, from: make, config: { file_path: lines.jsonl, arrays_as_lists: true } }
  log: { type: JSONLinesLog, from: make, config: { folder: log, arrays_as_lists: true } }
"#;
    let folder = Folder::with("arrays.yaml", document);
    let output = folder.kailash(&["run", "arrays.yaml", "--output", "make.result", "--arrays-as-lists"]);

    assert_eq!(output.out, "[[0.1]]\n", "{output:?}");
    assert_eq!(folder.read("whole.json"), "[[0.1]]");
    assert_eq!(folder.read("lines.jsonl"), "[0.1]\n");
    assert_eq!(folder.logged("log"), [json!([0.1])]);
}
