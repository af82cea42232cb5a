//! Tests of sub-flows, from their files to the validated workflow.

use std::fs;

use super::*;
use crate::{
    Workflow, WorkflowBuilder,
    format::{self, Syntax},
    value,
    workflow::Dialect,
};

const SCALE: &str = "
format: '2.0'
vars: { name: null, factor: 1 }
inputs: { numbers: { to: scale.x, required: true } }
outputs: { scaled: { from: label } }
nodes:
  scale: { type: Scale, config: { factor: '{{ vars.factor }}' } }
  label: { type: Label, from: { x: scale }, config: { text: 'of {{ vars.name }}' } }
";

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct Scaling {
    x: f64,
    factor: f64,
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct Labelling {
    x: f64,
    text: String,
}

fn registry() -> Registry {
    let mut registry = Registry::new();
    registry.register::<Subflow>().unwrap();
    registry.function("Answer", || 42.0).unwrap();
    registry.function("Scale", |input: Scaling| input.x * input.factor).unwrap();
    registry.function("Label", |input: Labelling| format!("{} {}", input.x, input.text)).unwrap();
    registry.function("Show", |item: String| item).unwrap();
    registry
}

/// Builds the first of `files`, which are pairs of a name and a text.
fn build(files: &[(&str, &str)]) -> Result<Workflow, Issues> {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    WorkflowBuilder::from_file(folder.path().join(files[0].0))?.build(&registry())
}

/// Returns a document that uses `parts/scale.yaml` with these further settings.
fn main_with(settings: &str) -> String {
    format!(
        "format: '2.0'
vars: {{ site: Graz }}
nodes:
  read: {{ type: Answer }}
  presses: {{ type: Subflow, from: read, config: {{ file: parts/scale.yaml, {settings} }} }}
  show: {{ type: Show, from: presses }}
"
    )
}

fn build_with(settings: &str) -> Result<Workflow, Issues> {
    build(&[("main.yaml", &main_with(settings)), ("parts/scale.yaml", SCALE)])
}

fn ids(document: &Document) -> Vec<&str> {
    document.nodes.iter().map(|node| node.id.as_str()).collect()
}

fn lines(document: &Document) -> Vec<String> {
    document.connections.iter().map(|line| format!("{} > {}", line.from, line.to)).collect()
}

fn setting(workflow: &Workflow, node: &str, name: &str) -> Value {
    workflow.config_of(workflow.position(node).unwrap()).get(name).cloned().unwrap_or_default()
}

#[test]
fn each_row_gets_the_nodes_with_its_own_vars() {
    let workflow = build_with("each: [{ name: a, factor: '2,5' }, { name: hall 2 }]").unwrap();

    let expected = [
        "read",
        "presses:a:scale",
        "presses:a:label",
        "presses:hall_2:scale",
        "presses:hall_2:label",
        "show",
    ];
    assert_eq!(ids(workflow.document()), expected);
    assert_eq!(setting(&workflow, "presses:a:scale", "factor"), value!(2.5));
    assert_eq!(setting(&workflow, "presses:hall_2:scale", "factor"), value!(1));
    assert_eq!(setting(&workflow, "presses:hall_2:label", "text"), value!("of hall 2"));
}

#[test]
fn input_reaches_every_instance_and_outputs_are_merged() {
    let workflow = build_with("each: [a, b]").unwrap();

    let expected = [
        "read > presses:a:scale",
        "presses:a:scale > presses:a:label",
        "read > presses:b:scale",
        "presses:b:scale > presses:b:label",
        "presses:a:label > show",
        "presses:b:label > show",
    ];
    assert_eq!(lines(workflow.document()), expected);
}

#[test]
fn expanded_document_builds_without_its_files_and_follows_the_outer_vars() {
    let workflow = build_with("vars: { name: 'press in {{ vars.site }}' }").unwrap();
    let text = format::to_text(workflow.document(), Dialect::Own, Syntax::Json).unwrap();

    let mut document = format::read(&text, Syntax::Json).unwrap();
    assert_eq!(document, *workflow.document());
    document.set_var("site", |_| "Linz".into()).unwrap();
    let on_a_host = WorkflowBuilder::from(document).build(&registry()).unwrap();
    assert_eq!(setting(&on_a_host, "presses:label", "text"), value!("of press in Linz"));
}

#[test]
fn cell_that_looks_like_a_tag_stays_text() {
    let workflow = build_with("key: id, each: [{ id: 1, name: '{{ vars.site }}' }]").unwrap();

    assert_eq!(setting(&workflow, "presses:1:label", "text"), value!("of {{ vars.site }}"));
}

#[test]
fn further_row_changes_no_node_of_the_others() {
    let before = build_with("each: [b]").unwrap();
    let after = build_with("each: [a, b]").unwrap();

    for node in &before.document().nodes {
        assert!(after.document().nodes.contains(node), "{}", node.id);
    }
}

#[test]
fn subflow_within_a_subflow_gets_its_vars_and_its_file_from_there() {
    let line = "
format: '2.0'
vars: { line: null }
inputs: { numbers: { to: presses.numbers } }
outputs: { all: { from: presses } }
nodes:
  presses: { type: Subflow, config: { file: scale.yaml, key: id, each: [1, 2], vars: { name: '{{ vars.line }}' } } }
";
    let main = main_with("key: line, each: [north, south]").replace("scale.yaml", "line.yaml");

    let workflow =
        build(&[("main.yaml", &main), ("parts/line.yaml", line), ("parts/scale.yaml", SCALE)]).unwrap();

    assert_eq!(setting(&workflow, "presses:south:presses:2:label", "text"), value!("of south"));
    assert_eq!(lines(workflow.document()).iter().filter(|line| line.ends_with("> show")).count(), 4);
}

#[test]
fn mistake_names_the_file_and_line_of_the_subflow_once() {
    let misspelt = SCALE.replace("type: Label", "type: Lable");

    let issues =
        build(&[("main.yaml", &main_with("each: [a, b]")), ("parts/scale.yaml", &misspelt)]).unwrap_err();

    assert_eq!(issues.0.len(), 1, "{issues}");
    assert!(issues.0[0].place.as_ref().unwrap().ends_with("parts/scale.yaml, line 8 column 12"), "{issues}");
}

#[test]
fn broken_file_of_a_subflow_is_named() {
    let issues =
        build(&[("main.yaml", &main_with("each: [a]")), ("parts/scale.yaml", "nodes:\n  a: [")]).unwrap_err();

    assert!(issues.to_string().contains("parts/scale.yaml, line 2"), "{issues}");
}

#[test]
fn wrong_rows_and_settings_are_refused_with_their_cause() {
    for (settings, expected) in [
        ("each: []", "`each` has no rows"),
        ("each: [a b, a.b]", "row 2 of `each`: an earlier row has the key `a_b` too"),
        ("each: [{ factor: 2 }]", "no text or whole number in `name`"),
        ("each: [{ name: a, factr: 2 }]", "did you mean `factor`?"),
        ("each: [{ name: a, factor: many }]", "row 1 of `each`: "),
        ("vars: { nam: a }", "did you mean `name`?"),
        ("each: '{{ vars.site }}'", "before vars have values"),
        ("document: {}", "exactly one of `file` and `document`"),
    ] {
        let issues = build_with(settings).unwrap_err().to_string();
        assert!(issues.contains(expected), "{settings}: {issues}");
        assert!(issues.contains("main.yaml, line 5"), "{settings}: {issues}");
    }
}

#[test]
fn wrong_connections_are_refused() {
    for (written, replacement, expected) in [
        ("from: presses", "from: presses.scald", "did you mean `scaled`?"),
        ("from: read, ", "", "`presses` needs its input `numbers`"),
        ("from: read, ", "from: read, into: x, ", "a sub-flow has only"),
    ] {
        let main = main_with("each: [a]").replace(written, replacement);

        let issues = build(&[("main.yaml", &main), ("parts/scale.yaml", SCALE)]).unwrap_err().to_string();
        assert!(issues.contains(expected), "{issues}");
    }
}

#[test]
fn document_without_a_file_reads_no_other() {
    let issues = WorkflowBuilder::from_yaml(&main_with("each: [a]")).unwrap().build(&registry()).unwrap_err();

    assert_eq!(issues.0[0].code, "subflow.file");
}

#[test]
fn subflows_that_use_each_other_are_refused() {
    let using =
        |file| format!("{{format: '2.0', nodes: {{other: {{type: Subflow, config: {{file: {file}}}}}}}}}");

    let issues = build(&[("a.yaml", &using("b.yaml")), ("b.yaml", &using("./a.yaml"))]).unwrap_err();

    assert!(issues.to_string().contains("`a.yaml` uses `b.yaml` uses `a.yaml`"), "{issues}");
}

#[test]
fn expansion_that_multiplies_at_each_level_is_refused() {
    let level = |next: usize| {
        let config = format!("{{file: {next}.yaml, each: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]}}");
        format!("{{format: '2.0', nodes: {{n: {{type: Subflow, config: {config}}}}}}}")
    };
    let mut files: Vec<(String, String)> =
        (0..12).map(|number| (format!("{number}.yaml"), level(number + 1))).collect();
    files.push(("12.yaml".to_owned(), "{format: '2.0', nodes: {n: {type: Answer}}}".to_owned()));

    let files: Vec<(&str, &str)> = files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
    assert_eq!(build(&files).unwrap_err().0[0].code, "subflow.limit");
}

#[test]
fn options_and_rules_of_a_subflow_reach_its_nodes() {
    let options = "from: read, flow: { former_id: old, state_version: 2 }, ";
    let rules = "place: { presses: { regions: [eu] }, 'presses:b': { hosts: [hall] } }\n";
    let main = main_with("each: [a, b]").replace("from: read, ", options) + rules;

    let workflow = build(&[("main.yaml", &main), ("parts/scale.yaml", SCALE)]).unwrap();

    let flow = workflow.nodes()[1].options.flow.as_ref().unwrap();
    assert_eq!(flow.former_id.as_deref(), Some("old:a:scale"));
    assert_eq!(flow.state_version, 2);
    let place = workflow.document().place.as_ref().unwrap();
    assert_eq!(place["presses:a:label"].regions, ["eu"]);
    assert!(place["presses:a:label"].hosts.is_empty());
    assert_eq!(place["presses:b:label"].hosts, ["hall"]);
}

#[test]
fn diagram_shows_a_subflow_as_one_node_until_it_is_opened() {
    let workflow = build_with("each: [a, b]").unwrap();

    let closed = fold(workflow.document(), &[]).unwrap().document;
    assert_eq!(lines(&closed), ["read > presses", "presses > show"]);

    let opened = fold(workflow.document(), &["presses", "presses:b"]).unwrap().document;
    assert_eq!(ids(&opened), ["read", "presses:a", "presses:b:scale", "presses:b:label", "show"]);
}

#[test]
fn default_of_a_var_wins_over_an_outer_var_of_its_name() {
    let main = main_with("each: [a]").replace("site: Graz", "factor: 5");

    let workflow = build(&[("main.yaml", &main), ("parts/scale.yaml", SCALE)]).unwrap();

    assert_eq!(setting(&workflow, "presses:a:scale", "factor"), value!(1));
}

#[test]
fn inputs_that_multiply_at_each_level_are_refused() {
    let level = |depth: usize| {
        let targets = ["inner.numbers"; 100].join(", ");
        let nodes = format!("{{ inner: {{ type: Subflow, config: {{ file: {}.yaml }} }} }}", depth + 1);
        format!("{{ format: '2.0', inputs: {{ numbers: {{ to: [{targets}] }} }}, nodes: {nodes} }}")
    };

    let files = [("0.yaml", &*level(0)), ("1.yaml", &level(1)), ("2.yaml", &level(2)), ("3.yaml", SCALE)];

    assert_eq!(build(&files).unwrap_err().0[0].code, "subflow.limit");
}

#[test]
fn node_is_kept_apart_from_each_node_of_a_subflow() {
    let main = main_with("each: [a]") + "place: { show: { apart_from: [presses] } }";

    let workflow = build(&[("main.yaml", &main), ("parts/scale.yaml", SCALE)]).unwrap();

    let rules = &workflow.document().place.as_ref().unwrap()["show"];
    assert_eq!(rules.apart_from, ["presses:a:scale", "presses:a:label"]);
}
