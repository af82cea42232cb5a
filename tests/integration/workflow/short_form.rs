//! Documents of format 2.0, as runs and as flows.

use std::{fs, io::Write, path::Path};

use kailash_core::{
    Value, Workflow, WorkflowBuilder,
    format::{Syntax, read, to_text},
    validate::Issues,
    value,
    workflow::{Dialect, Params},
};
use kailash_runtime::{DeadLetters, FlowRuntime};
use kailash_test_support::wait::wait_until;

fn build(folder: &Path, body: &str) -> Result<Workflow, Issues> {
    let mut document = read(&format!("format: \"2.0\"\n{body}"), Syntax::Yaml)?;
    document.set_file(&folder.join("document.yaml"));
    WorkflowBuilder::from(document).build(&kailash::catalog())
}

fn runtime(folder: &Path) -> FlowRuntime {
    FlowRuntime::new(kailash_nodes::default_services().expect("services")).in_folder(folder.join("links"))
}

fn lines(file: &Path) -> Value {
    fs::read_to_string(file)
        .unwrap_or_default()
        .lines()
        .map(|line| Value::from_json(line).expect("JSON"))
        .collect()
}

/// Runs a flow to its end, and returns the lines of its `out.jsonl`.
async fn flow(folder: &Path, body: &str) -> Value {
    let workflow = build(folder, body).expect("it is valid");
    runtime(folder).start(&workflow, &Params::new()).expect("it starts").wait().await.expect("it ends");
    lines(&folder.join("out.jsonl"))
}

const OUT: &str = "type: JSONLinesWriter, config: { file_path: out.jsonl }";

#[test]
fn a_document_is_written_as_it_was_read() {
    let text = r#"{"format": "2.0", "vars": {"limit": 5, "site": {"type": "string"}}, "links": "reliable", "nodes": {
        "a.b": {"type": "X"},
        "c": {"type": "Y", "from": ["a.b", {"left": ["a.b.rows", "c"]}], "stream": "realtime", "after": "a.b", "into": "y"}}}"#;
    let document = read(text, Syntax::Json).unwrap();
    assert_eq!(
        (document.connections[1].from.as_str(), document.connections[1].output.as_str()),
        ("a.b", "rows")
    );
    let written = to_text(&document, Dialect::Own, Syntax::Json).unwrap();
    assert_eq!(Value::from_json(&written).unwrap(), Value::from_json(text).unwrap());
    let older = read(&text.replace("2.0", "1.1"), Syntax::Json).unwrap_err();
    assert!(
        older.errors().count() == 6 && older.errors().all(|issue| issue.code == "document.format"),
        "{older:?}"
    );
}

#[test]
fn mistakes_are_refused_with_their_place() {
    for (node, code, place) in [
        ("{ type: Sort, from: nothing }", "connection.node.unknown", "nodes.b.from"),
        ("{ type: Timer, config: { every: '{{ n }}' } }", "config.static", "nodes.b.config.every"),
        ("{ type: Timer, config: { every: '{{ vars.n }}' } }", "var.unknown", "nodes.b.config.every"),
        (
            "{ type: Filter, from: a, config: { condition: '{{ n }}' } }",
            "config.tag",
            "nodes.b.config.condition",
        ),
        (
            "{ type: CSVWriter, from: a, config: { file_path: '{{ n }}.csv' } }",
            "config.per_item",
            "nodes.b.config",
        ),
    ] {
        let body = format!("nodes:\n  a: {{ type: Split, config: {{ data: [] }} }}\n  b: {node}");
        let issues = build(Path::new("."), &body).unwrap_err();
        assert_eq!((issues.0[0].code.as_str(), issues.0[0].place.as_deref()), (code, Some(place)), "{node}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_is_called_for_each_item_after_a_setup_step_in_a_run_and_in_a_flow() {
    let database = "type: SQLDatabase, config: { connection_string: 'sqlite:t.db', query:";
    let body = format!(
        "nodes:
  names: {{ type: Expression, config: {{ expression: \"[{{'name': 'a?'}}, {{'name': 'b'}}]\" }} }}
  each: {{ type: Split, from: names }}
  store: {{ from: each, after: create, into: row, {database} 'insert into t values ({{{{ name }}}}) returning rowid as id' }} }}
  create: {{ {database} 'create table t (name text)' }} }}
  out: {{ from: store, {OUT} }}"
    );
    let expected = value!([{"name": "a?", "row": [{"id": 1}]}, {"name": "b", "row": [{"id": 2}]}]);
    assert_eq!(flow(tempfile::tempdir().unwrap().path(), &body).await, expected);
    let folder = tempfile::tempdir().unwrap();
    kailash::runtime()
        .unwrap()
        .execute_async(&build(folder.path(), &body).unwrap(), Params::new())
        .await
        .unwrap();
    assert_eq!(lines(&folder.path().join("out.jsonl")), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn durable_links_carry_parts_of_items_to_a_node_that_joins_them() {
    let body = format!(
        "nodes:
  clock: {{ type: Timer, config: {{ every: 0.001, count: 3 }} }}
  twice: {{ type: Expression, from: clock.ticks.tick, config: {{ expression: item * 2 }} }}
  sum: {{ type: Expression, from: {{ a: clock.ticks.tick, b: twice }}, config: {{ expression: a + b }} }}
  out: {{ from: sum, {OUT} }}"
    );
    assert_eq!(flow(tempfile::tempdir().unwrap().path(), &body).await, value!([3, 6, 9]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_waits_for_room_for_its_dead_letter_and_takes_an_edited_one_again() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("in.jsonl"), "{\"n\": 0}\n{\"m\": 0}\n{\"n\": 2}\n").unwrap();
    let body = format!(
        "nodes:
  read: {{ type: JSONLinesReader, config: {{ file_path: in.jsonl }} }}
  share: {{ type: Map, from: read, config: {{ expression: 60 // n }}, flow: {{ dead_letters: {{ max: 1 }} }} }}
  out: {{ from: share, {OUT} }}"
    );
    let workflow = build(folder.path(), &body).unwrap();
    let letters = DeadLetters::in_folder(&folder.path().join("links"));
    let first = runtime(folder.path()).start(&workflow, &Params::new()).unwrap();
    let control = first.control();
    wait_until("the node waits", || control.health()[1].is_blocked).await;
    assert!(control.health()[1].is_failing);
    control.stop();
    first.wait().await.unwrap();
    drop(control);

    // The batch was not checkpointed, so the first item comes again, and must not get a second letter.
    let second = runtime(folder.path()).start(&workflow, &Params::new()).unwrap();
    let control = second.control();
    wait_until("the node waits again", || control.health()[1].is_blocked).await;
    let [id] = &letters.ids().unwrap()[..] else { panic!("expected one letter") };
    assert_eq!(letters.get(id).unwrap().item, value!({"n": 0}));
    letters.edit(id, value!({"n": 1})).unwrap();
    letters.resend(id).unwrap();
    second.wait().await.unwrap();
    let mut shares: Vec<i64> = kailash_core::from_value(&lines(&folder.path().join("out.jsonl"))).unwrap();
    shares.sort_unstable();
    assert_eq!(shares, [30, 60]);
    let [id] = &letters.ids().unwrap()[..] else { panic!("expected one letter") };
    assert_eq!(letters.get(id).unwrap().item, value!({"m": 0}));
}

#[tokio::test(flavor = "multi_thread")]
async fn late_items_fill_half_the_room_for_dead_letters_and_never_wait() {
    let folder = tempfile::tempdir().unwrap();
    let rows = format!("{{\"at\": 600}}\n{}{{\"at\": \"soon\"}}\n", "{\"at\": 1}\n".repeat(9));
    fs::write(folder.path().join("in.jsonl"), rows).unwrap();
    let body = format!(
        "nodes:
  read: {{ type: JSONLinesReader, config: {{ file_path: in.jsonl, follow: true }} }}
  sums: {{ type: Window, from: read, config: {{ time: at, length: 60 }}, flow: {{ dead_letters: {{ max: 6 }} }} }}
  out: {{ from: sums.windows, {OUT} }}"
    );
    let workflow = build(folder.path(), &body).unwrap();
    let flow = runtime(folder.path()).start(&workflow, &Params::new()).unwrap();
    let control = flow.control();

    wait_until("all items have failed", || control.stats()[1].failed == 10).await;
    assert!(control.health()[1].drops_late_items);
    control.stop();
    flow.wait().await.unwrap();

    let letters = DeadLetters::in_folder(&folder.path().join("links"));
    let items: Vec<Value> = letters.ids().unwrap().iter().map(|id| letters.get(id).unwrap().item).collect();
    assert!(items.contains(&value!({"at": "soon"})));
    assert!((3..=4).contains(&items.len()), "{items:?}");
}

/// The server answers only once both requests have arrived.
#[tokio::test]
async fn run_calls_a_node_for_as_many_elements_at_a_time_as_it_has_replicas() {
    use kailash_runtime::LocalRuntime;

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let both = std::sync::Arc::new(tokio::sync::Barrier::new(2));
    let answer = async move || {
        both.wait().await;
    };
    let service = axum::Router::new().fallback(answer);
    tokio::spawn(async move { axum::serve(listener, service).await });

    let body = format!(
        "nodes:
  orders: {{ type: Split, config: {{ data: [{{ n: 1 }}, {{ n: 2 }}] }} }}
  ask: {{ type: HTTPRequest, from: orders, config: {{ url: 'http://{address}/{{{{ n }}}}' }}, flow: {{ replicas: 2 }} }}"
    );
    let workflow = build(Path::new("."), &body).unwrap();
    let runtime = LocalRuntime::new(kailash_nodes::default_services().unwrap());

    runtime.execute_async(&workflow, Params::new()).await.unwrap();
}

#[test]
fn new_flow_is_refused_if_a_nested_node_would_forget_each_item() {
    let check = |first: &str| {
        let body = format!(
            "nodes:
  clock: {{ type: Timer, config: {{ every: 1 }} }}
  inner:
    type: Workflow
    from: {{ tick: clock }}
    config:
      workflow:
        format: '2.0'
        inputs: {{ tick: {{ to: first.data }} }}
        nodes:
          first: {first}
          count: {{ type: Counter, from: first }}"
        );
        let workflow = build(Path::new("."), &body).unwrap();
        Issues::check_new(&FlowRuntime::warnings(&workflow))
    };

    let refused = check("{ type: Filter, config: { condition: tick > 0 } }").unwrap_err();
    assert_eq!(refused.0[0].code, "flow.nested_state");
    check("{ type: Split }").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn filter_is_failing_until_an_item_has_its_field() {
    let folder = tempfile::tempdir().unwrap();
    let mut file = fs::File::create(folder.path().join("in.jsonl")).unwrap();
    writeln!(file, "{{\"price\": 1}}").unwrap();
    let body = format!(
        "nodes:
  read: {{ type: JSONLinesReader, config: {{ file_path: in.jsonl, follow: true }} }}
  dear: {{ type: Filter, from: read, config: {{ field: prise, operator: '>', value: 0 }} }}
  out: {{ from: dear, {OUT} }}"
    );
    let workflow = build(folder.path(), &body).unwrap();
    let flow = runtime(folder.path()).start(&workflow, &Params::new()).unwrap();
    let control = flow.control();

    wait_until("the node is failing", || control.health()[1].is_failing).await;
    assert_eq!(control.stats()[1].error.as_ref().unwrap().code(), "data.field");

    writeln!(file, "{{\"prise\": 1}}").unwrap();
    wait_until("the node has recovered", || !control.health()[1].is_failing).await;
    control.stop();
    flow.wait().await.unwrap();
}
