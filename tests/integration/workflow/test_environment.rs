//! `kailash::testing`: fakes, failures, the test clock and snapshots.

use std::time::Duration;

use kailash::{
    Error, ErrorKind, Kind, Map, NodeStatus, Registry, RunStatus, Services, Value, Workflow, WorkflowBuilder,
    exec::Timestamp,
    format::{Syntax, read},
    node::{Body, BuildContext, Output, Outputs, Spec},
    testing::{TestRun, WorkflowTest},
    value,
};

const DAY: Duration = Duration::from_secs(86_400);

/// The catalog, plus `Now`, and `Nap` and `Hang`, which sleep for 50 ms and for a day.
fn registry() -> Registry {
    let mut registry = kailash::catalog();
    let spec =
        |name| Spec::new(name, "test", "For tests.").outputs([Output::new("out", Kind::Any, "A value.")]);
    for (name, duration) in [("Nap", Duration::from_millis(50)), ("Hang", DAY)] {
        let build = move |_: &BuildContext<'_>| {
            Ok(Body::future(move |_, _| async move {
                tokio::time::sleep(duration).await;
                Ok(Outputs::one(true).into())
            }))
        };
        registry.register_body(spec(name), build).expect("a new name");
    }
    let now = |_: &BuildContext<'_>| {
        Ok(Body::inline(|_, cx| Ok(Outputs::one(cx.clock().now().to_string()).into())))
    };
    registry.register_body(spec("Now"), now).expect("a new name");
    registry
}

fn workflow(body: &str) -> Workflow {
    let document = read(&format!("format: '1.0'\nname: test\n{body}"), Syntax::Yaml).expect("a document");
    WorkflowBuilder::from(document).build(&registry()).expect("a valid workflow")
}

fn test(body: &str) -> WorkflowTest {
    WorkflowTest::new(&workflow(body))
}

fn unavailable() -> Error {
    Error::new(ErrorKind::Unavailable, "shop.down", "the shop is down")
}

fn error_code(run: &TestRun) -> &str {
    run.error().expect("the run fails").errors()[0].error.code()
}

const PRICE: &str = "
nodes:
  read: {type: JSONReader, config: {file_path: absent.json}, retry: {max_attempts: 3, delay_ms: 10000}, timeout_ms: 60000}
  double: {type: Expression, config: {expression: item * 2}}
connections: [{from: read.data, to: double.item}]";

const APPROVAL: &str = "nodes: {wait: {type: SignalWait, config: {signal_name: approve}}}";

const EACH: &str = "
nodes:
  each:
    type: ForEach
    config: {items: [a, b], item: read.file_path, output: read.data, workflow: {nodes: {read: {type: JSONReader}}}}";

const PIPELINE: &str = "
nodes:
  read: {type: CSVReader, config: {file_path: absent.csv}}
  large: {type: Filter, config: {field: n, operator: '>', value: 1}}
  pick: {type: Expression, config: {expression: item.n}}
  write: {type: JSONLinesWriter, config: {file_path: absent/out.jsonl}}
connections:
  - {from: read.data, to: large.data, stream: true}
  - {from: large.filtered_data, to: pick.item, stream: true}
  - {from: pick.result, to: write.data, stream: true}";

#[tokio::test]
async fn fake_needs_no_services_and_records_its_inputs() {
    let test = test(PRICE).services(Services::default()).param("read.file_path", "other.json");
    let run = test.fake("read", value!({"data": 21})).run().unwrap();
    assert_eq!(run.results().get("double", "result"), Some(&value!(42)));
    assert_eq!(run.calls("read")[0].get("file_path"), Some(&value!("other.json")));
    assert_eq!(run.calls("double")[0].get("item"), Some(&value!(21)));
}

#[test]
fn fake_for_an_id_overrides_that_for_its_type() {
    let by_type = test(PRICE).fake("type:JSONReader", value!({"data": 1})).run().unwrap();
    assert_eq!(by_type.results().get("double", "result"), Some(&value!(2)));
    let by_id = test(PRICE).fake("read", value!({"data": 2}));
    let both = by_id.clone().fake("type:JSONReader", value!({"data": 1})).run().unwrap();
    assert_eq!(both.results().get("double", "result"), Some(&value!(4)));
    let without_effect = by_id.fail("type:JSONReader", unavailable()).run().unwrap_err();
    assert_eq!(without_effect.code(), "test.fake");
}

#[test]
fn misspelt_names_are_errors_that_list_what_exists() {
    let mistakes = [
        (test(PRICE).fake("raed", value!({})), "test.node", "`read`, `double`"),
        (test(PRICE).fail("type:JSONRaeder", unavailable()), "test.node", "`Expression`, `JSONReader`"),
        (test(PRICE).fake("read", value!({"date": 1})), "test.fake", "did you mean `data`?"),
        (test(PRICE).fake("read", 1), "test.fake", "its outputs: `data`"),
        (test(PRICE).fake_with("read", |_| Ok(value!({"date": 1}))), "test.fake", "its outputs: `data`"),
        (test(PRICE).latency("read", DAY), "test.fake", "add a fake"),
        (test(PIPELINE).fake("read", value!({"data": 1})), "test.fake", "list of its items"),
        (test(EACH).fail_times("each", 1, unavailable()), "test.fake", "a node inside it"),
    ];
    for (test, code, hint) in mistakes {
        let error = test.run().unwrap_err();
        assert_eq!(error.code(), code, "{error}");
        assert!(error.hint().unwrap().contains(hint), "{error:?}");
    }
    let refused = test(PRICE).param("raed.file_path", "x").run().unwrap_err();
    assert!(refused.message().contains("raed"), "{refused}");
}

#[test]
#[should_panic(expected = "no node `raed`")]
fn calls_rejects_a_misspelt_node() {
    drop(test(PRICE).fake("read", value!({"data": 1})).run().unwrap().calls("raed"));
}

#[test]
fn retries_apply_to_fakes_without_jitter() {
    let fake = test(PRICE).fake("read", value!({"data": 1}));
    let run = fake.clone().fail_times("read", 2, unavailable()).run().unwrap();
    assert_eq!((run.status(), run.calls("read").len()), (RunStatus::Completed, 3));
    assert_eq!(run.elapsed(), Duration::from_secs(30));
    let run = fake.fail_times("read", 3, unavailable()).run().unwrap();
    assert_eq!(error_code(&run), "shop.down");
    assert_eq!(run.results().status("double"), Some(NodeStatus::Skipped));
}

#[test]
fn real_node_runs_after_its_first_failures() {
    let run = test(PRICE).fail_times("read", 1, unavailable()).run().unwrap();
    assert_eq!((error_code(&run), run.calls("read").len()), ("io.not_found", 2));
}

#[test]
fn slow_fake_times_out() {
    let run = test(PRICE).fake("read", value!({"data": 1})).latency("read", DAY).run().unwrap();
    assert_eq!((error_code(&run), run.elapsed()), ("node.timeout", Duration::from_secs(3 * 60 + 30)));
}

#[test]
fn fake_reaches_into_a_foreach() {
    for name in ["read", "each/read"] {
        let echo = |inputs: Map| Ok(value!({"data": (inputs.get_cloned("file_path"))}));
        let run = test(EACH).fake_with(name, echo).run().unwrap();
        assert_eq!(run.results().get("each", "results"), Some(&value!(["a", "b"])));
        assert_eq!(run.calls(name)[1].get("file_path"), Some(&value!("b")));
        assert!(run.snapshot().contains("\n  \"each/read[1]\":\n    status: done\n"), "{run:?}");
    }
}

#[test]
fn id_of_several_nested_nodes_is_ambiguous() {
    let inner = "{type: Workflow, config: {workflow: {nodes: {now: {type: Now}}}}}";
    let error =
        test(&format!("nodes: {{a: {inner}, b: {inner}}}")).fake("now", value!({})).run().unwrap_err();
    assert_eq!(error.hint(), Some("use one of `a/now`, `b/now`"));
}

#[test]
fn failed_saga_step_is_compensated() {
    let saga = "
nodes:
  trip:
    type: SagaCoordinator
    config:
      steps:
        - {id: seat, action: {type: Now}, compensation: {type: Now}}
        - {id: card, action: {type: Now}}";
    let run = test(saga).fail("card/action", unavailable()).run().unwrap();
    assert_eq!((error_code(&run), run.calls("compensation").len()), ("saga.failed", 1));
}

#[test]
fn fakes_work_as_source_stage_and_sink() {
    let ends = test(PIPELINE)
        .fake("read", value!({"data": [{"n": 1}, {"n": 2}, {"n": 3}]}))
        .fake("write", value!({"rows_written": 9}));
    let run = ends.run().unwrap();
    assert_eq!(run.calls("write")[0].get("data"), Some(&value!([2, 3])));
    assert_eq!(run.results().get("write", "rows_written"), Some(&value!(9)));
    let run = ends
        .clone()
        .fake("large", value!({"filtered_data": [7, 8]}))
        .fake_with("pick", |inputs| Ok(value!({"result": [(inputs.get_cloned("item"))]})))
        .run()
        .unwrap();
    assert_eq!(run.calls("write")[0].get("data"), Some(&value!([[7], [8]])));
    assert_eq!(error_code(&ends.fail("pick", unavailable()).run().unwrap()), "shop.down");
}

#[test]
fn real_source_feeds_a_slow_fake() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("absent.csv"), format!("n\n{}", "2\n".repeat(10_000))).unwrap();
    let test = test(PIPELINE).services(kailash::services_in(folder.path()).unwrap());
    let test = test.fake("pick", value!({"result": 1})).latency("pick", Duration::from_millis(1));
    let run = test.fake("write", value!({})).run().unwrap();
    assert_eq!(run.calls("write")[0].get("data").and_then(Value::as_list).map(<[_]>::len), Some(10_000));
    assert_eq!(run.elapsed(), Duration::from_secs(10));
}

#[test]
fn clock_jumps_over_a_long_delay() {
    let run = test("nodes: {wait: {type: Delay, config: {seconds: 2592000}}}").run().unwrap();
    assert_eq!((run.elapsed(), run.calls("wait").len()), (30 * DAY, 1));
}

#[test]
fn clock_starts_at_a_fixed_time() {
    let now = |test: WorkflowTest| test.run().unwrap().results().get("now", "out").cloned();
    let test = test("nodes: {now: {type: Now}}");
    assert_eq!(now(test.clone()), Some(value!("2025-01-01T00:00:00Z")));
    assert_eq!(now(test.start_at(Timestamp::from_unix_millis(0))), Some(value!("1970-01-01T00:00:00Z")));
}

#[test]
fn signal_arrives_at_its_time_unless_the_wait_is_over() {
    let run = test(APPROVAL).signal_after(1000 * DAY, "approve", "Ada").run().unwrap();
    assert_eq!((run.results().get("wait", "signal_data"), run.elapsed()), (Some(&value!("Ada")), 1000 * DAY));
    let limited = APPROVAL.replace("approve", "approve, timeout_s: 86400");
    let run = test(&limited).signal_after(2 * DAY, "approve", "Ada").run().unwrap();
    assert_eq!((error_code(&run), run.elapsed()), ("signal.timeout", DAY));
}

#[test]
fn run_that_waits_for_an_unsent_signal_is_stuck() {
    let error = test(APPROVAL).signal_after(DAY, "aprove", true).run().unwrap_err();
    assert_eq!(error.message(), "the run cannot finish: node `wait` waits for signal `approve`");
    assert!(error.hint().unwrap().contains("`aprove`"));
}

#[test]
fn clock_stops_while_a_real_node_works() {
    let run = test("nodes: {nap: {type: Nap, timeout_ms: 30000}}").run().unwrap();
    assert_eq!((run.status(), run.elapsed()), (RunStatus::Completed, Duration::ZERO));
}

#[test]
fn real_node_that_hangs_is_ended() {
    let run = test("nodes: {hang: {type: Hang, timeout_ms: 20}}").run().unwrap();
    assert_eq!((error_code(&run), run.elapsed()), ("node.timeout", Duration::from_millis(20)));
    let endless = test("nodes: {hang: {type: Hang}}");
    assert_eq!(
        endless.clone().time_limit(Duration::from_millis(50)).run().unwrap_err().code(),
        "test.timeout"
    );
    assert_eq!(endless.skip_sleeps("hang").run().unwrap().elapsed(), DAY);
}

#[test]
fn snapshot_describes_the_whole_run() {
    let run = test(PRICE)
        .fake("read", value!({"data": {"b": 1, "password": "hunter2"}}))
        .fail_times("read", 1, unavailable())
        .fail("double", Error::invalid("price.bad", "no price"))
        .run()
        .unwrap();
    let expected = r#"status: failed
error: "price.bad: no price"
elapsed: 10s
nodes:
  read:
    status: done
    fake: true
    attempts: 2
    finished: 10s
    inputs: {file_path: "absent.json"}
    outputs: {data: {b: 1, password: "***"}}
  double:
    status: failed
    fake: true
    attempts: 1
    started: 10s
    finished: 10s
    inputs: {item: {b: 1, password: "***"}}
    error: "price.bad: no price"
"#;
    assert_eq!(run.snapshot(), expected);
}
