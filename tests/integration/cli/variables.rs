//! Variables of expressions on the command line: rejected runs, the list of inputs, and errors at run time.

use serde_json::json;

use crate::cli::support::Folder;

const TOTAL: &str = r#"
format: "1.1"
outputs: { total: total.result }
nodes:
  note: { type: TextWriter, config: { file_path: started.txt, text: started } }
  price: { type: Expression, config: { expression: "5" } }
  total: { type: Expression, config: { expression: "prise * count|default(1)" } }
connections:
  - { from: price.result, to: total.price }
"#;

#[test]
fn missing_variable_rejects_the_run_before_any_node_runs() {
    let folder = Folder::with("w.yaml", TOTAL);
    for command in ["run", "validate"] {
        let output = folder.kailash(&[command, "w.yaml"]);
        assert_eq!(output.code, 2, "{output:?}");
        for part in
            ["input.missing", "the variable `prise` has no value", "w.yaml:7:", "did you mean `price`?"]
        {
            assert!(output.err.contains(part), "{part}: {output:?}");
        }
    }
    assert!(!folder.path("started.txt").exists());
    assert_eq!(folder.kailash(&["validate", "w.yaml", "--param", "total.prise=2"]).code, 0);
    let output = folder.kailash(&["run", "w.yaml", "--json", "--param", "prise=2"]);
    assert_eq!(output.json()["results"]["total"]["result"], 2, "{output:?}");
}

#[test]
fn document_without_a_signature_gets_a_warning_before_the_start() {
    let folder = Folder::with("w.yaml", TOTAL.replace("outputs: { total: total.result }", ""));
    for (command, code) in [("validate", 0), ("run", 1)] {
        let output = folder.kailash(&[command, "w.yaml"]);
        assert!(output.code == code && output.err.starts_with("warning[input.missing]"), "{output:?}");
        let output = folder.kailash(&[command, "w.yaml", "--param", "prise=2"]);
        assert!(output.code == 0 && !output.err.contains("warning"), "{output:?}");
    }
}

#[test]
fn unconnected_variables_are_listed_as_inputs() {
    let folder = Folder::with("w.yaml", TOTAL);
    let listed = folder.kailash(&["run", "w.yaml", "--inputs"]).out;
    let requirement = |name: &str| {
        let row = listed.lines().find(|line| line.split_whitespace().next() == Some(name));
        row.and_then(|row| row.split_whitespace().nth(2))
    };
    assert_eq!(
        ["total.prise", "total.count", "total.price"].map(requirement),
        [Some("required"), Some("optional"), None],
        "{listed}"
    );
    let schema = folder.kailash(&["schema", "--inputs", "w.yaml"]).json();
    assert_eq!(schema["properties"]["total"]["required"], json!(["prise"]));
}

#[test]
fn flow_with_a_variable_that_no_caller_can_set_is_valid_with_a_warning() {
    let document = r#"
format: "1.1"
inputs: {}
nodes:
  clock: { type: Timer, config: { every: 1 } }
  next: { type: Expression, config: { expression: "tikc.tick + 1" } }
connections:
  - { from: clock.ticks, to: next.tick, stream: true }
"#;
    let output = Folder::with("w.yaml", document).kailash(&["validate", "w.yaml", "--json"]);
    assert_eq!((output.code, output.codes()), (0, vec!["input.out_of_reach".to_owned()]), "{output:?}");
    assert!(output.out.contains("did you mean `tick`?"), "{output:?}");
}

#[test]
fn misspelt_field_is_named_by_every_node_with_an_expression() {
    let document = r#"
format: "1.0"
on_failure: continue
nodes:
  filter: { type: Filter, config: { data: [{ price: 1, qty: 2 }], condition: "pirce > 0" } }
  map: { type: Map, config: { data: [{ price: 1, qty: 2 }], expression: "item.pirce * 2" } }
  switch: { type: Switch, config: { input_data: { price: 1, qty: 2 }, expression: "pirce > 0" } }
  text: { type: Template, config: { item: [{ price: 1, qty: 2 }], template: "{% for r in item %}{{ r.pirce }}{% endfor %}" } }
  turn: { type: Expression, config: { expression: "{'price': 1, 'qty': 2}" } }
connections:
  - { from: turn.result, to: turn.last, cycle: { max_iterations: 3, until: "result.pirce > 0" } }
"#;
    let output = Folder::with("w.yaml", document).kailash(&["run", "w.yaml", "--json"]);
    let response = output.json();
    let errors = response["errors"].as_array().unwrap();
    assert_eq!((output.code, errors.len()), (1, 5), "{output:?}");
    for error in errors {
        let message = error["message"].as_str().unwrap();
        let hint = error["hint"].as_str().unwrap();
        assert!(message.contains("there is no") && message.ends_with("`pirce`"), "{error}");
        assert!(hint.starts_with("did you mean `price`?") && hint.contains(": price, qty"), "{error}");
    }
}
