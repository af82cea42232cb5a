//! What a run tells about itself: the inputs of failed nodes, printed errors, the times in the journal, and spans.

use std::{sync::Arc, time::Duration};

use kailash::{
    Error, ErrorKind, Journal, LocalRuntime, OutputRetention, Params, RunError, Services, Settings, Value,
    Workflow, WorkflowBuilder,
    exec::{MemoryBlobStore, MemoryRunLog},
    value,
};

fn build(builder: &WorkflowBuilder) -> Workflow {
    builder.build(&kailash::catalog()).expect("a valid workflow")
}

fn runtime(settings: Settings) -> LocalRuntime {
    let services = kailash::services_in(".").expect("the default services");
    LocalRuntime::with_settings(services, settings).expect("valid settings")
}

fn failure(builder: &WorkflowBuilder, settings: Settings) -> RunError {
    runtime(settings).execute(&build(builder), Params::new()).expect_err("the run fails")
}

/// A workflow whose `Map` fails at the second order.
fn prices() -> WorkflowBuilder {
    let orders = "[{'total': 30, 'count': 3}, {'total': 12, 'count': 0, 'token': 'hush'}]";
    let mut builder = WorkflowBuilder::new("prices");
    builder.add_node("Expression", "orders", value!({"expression": orders}));
    builder.add_node("Map", "price", value!({"expression": "total / count", "new_field": "price"}));
    builder.connect("orders.result", "price.data");
    builder
}

fn failed_order() -> Value {
    value!({"total": 12, "count": 0, "token": "***"})
}

fn journaled() -> (Journal, Settings) {
    let journal = Journal::new(Arc::new(MemoryRunLog::default()), Arc::new(MemoryBlobStore::default()));
    (journal.clone(), Settings { journal: Some(journal), ..Settings::default() })
}

#[test]
fn failed_list_node_shows_its_item_and_inputs_without_secrets() {
    let failed = failure(&prices(), Settings::default());
    let error = &failed.errors()[0].error;
    assert_eq!(error.item(), Some(&failed_order()));
    let inputs = error.inputs().unwrap();
    assert_eq!(inputs.get("data"), Some(&value!([{"total": 30, "count": 3}, (failed_order())])));
    assert_eq!(inputs.get("new_field"), Some(&value!("price")), "config values are inputs too");
    assert!(!format!("{failed:?}").contains("hush"));
}

#[test]
fn input_that_was_moved_is_reported_as_not_retained() {
    let failed = failure(&prices(), Settings { keep: OutputRetention::Leaves, ..Settings::default() });
    let error = &failed.errors()[0].error;
    assert_eq!(error.inputs().unwrap().get("data"), Some(&value!("<not retained>")));
    assert_eq!((error.item(), error.place()), (None, Some("item 1")));
}

#[test]
fn node_in_a_foreach_shows_the_item() {
    let inner = value!({"format": "1.0", "nodes": {"divide": {"type": "Expression", "config": {"expression": "6 / x"}}}});
    let mut builder = WorkflowBuilder::new("each");
    let config =
        value!({"items": [3, 0, 2], "item": "divide.x", "output": "divide.result", "workflow": inner});
    builder.add_node("ForEach", "each", config);
    let failed = failure(&builder, Settings::default());
    let error = &failed.errors()[0].error;
    assert_eq!((error.item(), error.inputs().unwrap().get("x")), (Some(&value!(0)), Some(&value!(0))));
}

#[test]
fn input_of_the_wrong_kind_is_shown_and_a_secret_path_is_not() {
    let mut builder = WorkflowBuilder::new("kinds");
    builder.add_node("Expression", "source", value!({"expression": "{'rows': 'none', 'password': 'hush'}"}));
    builder.add_node("Map", "map", value!({}));
    builder.connect("source.result.rows", "map.data").connect("source.result.password", "map.value");
    let failed = failure(&builder, Settings::default());
    let error = &failed.errors()[0].error;
    let inputs = error.inputs().unwrap();
    assert_eq!(error.code(), "input.kind");
    assert_eq!((inputs.get("data"), inputs.get("value")), (Some(&value!("none")), Some(&value!("***"))));
}

#[test]
fn stage_of_a_pipeline_shows_the_failed_row() {
    let folder = tempfile::tempdir().unwrap();
    let rows: String =
        (0..20_000).map(|id| format!("{id},{}\n", if id == 15_000 { "many" } else { "2" })).collect();
    std::fs::write(folder.path().join("orders.csv"), format!("id,count\n{rows}")).unwrap();
    let mut builder = WorkflowBuilder::new("stream");
    builder.add_node("CSVReader", "read", value!({"file_path": "orders.csv"}));
    builder.add_node("Map", "double", value!({"field": "count", "operation": "multiply", "value": 2}));
    builder.connect("read.data", "double.data").stream();
    let runtime = LocalRuntime::new(kailash::services_in(folder.path()).unwrap());
    let failed = runtime.execute(&build(&builder), Params::new()).unwrap_err();
    let error = &failed.errors()[0].error;
    assert_eq!(error.item().and_then(|row| row.get("count")), Some(&value!("many")), "{failed:?}");
    assert_eq!(error.inputs().unwrap().get("operation"), Some(&value!("multiply")));
}

#[test]
fn run_error_prints_as_text_and_converts_to_its_cause() {
    let failed = failure(&prices(), Settings::default());
    assert!(format!("{failed:#?}").starts_with("Unfinished("));
    let boxed: Box<dyn std::error::Error> = failed.clone().into();
    let printed = format!("{boxed:?}");
    assert!(printed.starts_with("node `price` failed: item 1: "), "{printed}");
    assert!(printed.contains("[expression.eval]\n  item: {\"total\":12,"), "{printed}");
    let error = Error::from(failed);
    assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "expression.eval"));
    assert_eq!((error.place(), error.item()), (Some("node `price`, item 1"), Some(&failed_order())));
}

#[test]
fn refused_run_converts_to_its_only_issue() {
    let mut builder = WorkflowBuilder::new("refused");
    builder.add_node("Map", "map", value!({}));
    let refused =
        LocalRuntime::new(Services::default()).execute(&build(&builder), Params::new()).unwrap_err();
    assert!(format!("{refused:?}").starts_with("the run was refused: 1 problem"), "{refused:?}");
    let error = Error::from(refused);
    assert_eq!(error.code(), "input.missing");
    assert!(error.to_string().starts_with("node `map`"), "{error}");
}

#[test]
fn declared_output_survives_the_retention_of_leaves() {
    let mut builder = WorkflowBuilder::new("declared");
    builder.add_node("Expression", "first", value!({"expression": "20"}));
    builder.add_node("Expression", "second", value!({"expression": "x + 1"}));
    builder.connect("first.result", "second.x").output("base", "first.result");
    let runtime = runtime(Settings { keep: OutputRetention::Leaves, ..Settings::default() });
    let (results, _) = runtime.execute(&build(&builder), Params::new()).unwrap();
    assert_eq!(results.outputs().map(Value::from), Some(value!({"base": 20})));
}

#[tokio::test]
async fn timeline_has_the_inputs_of_a_failed_node_and_the_history_has_none() {
    let (journal, settings) = journaled();
    let failed = runtime(settings).execute_async(&build(&prices()), Params::new()).await.unwrap_err();
    let run = failed.run().unwrap();
    let timeline = journal.timeline(run).await.unwrap();
    let stored = timeline.last().and_then(|entry| entry.error.as_ref()).unwrap();
    assert_eq!((stored.item(), stored.inputs()), (Some(&failed_order()), failed.errors()[0].error.inputs()));
    // A host serves the history to its callers.
    let history = format!("{:?}", journal.history(run).await.unwrap());
    assert!(history.contains("expression.eval") && !history.contains("token"), "{history}");
}

#[tokio::test]
async fn timeline_has_the_start_and_duration_of_each_node() {
    let mut builder = WorkflowBuilder::new("times");
    builder.add_node("Delay", "wait", value!({"seconds": 0.05, "data": 1}));
    builder.add_node("Expression", "after", value!({"expression": "x + 1"}));
    builder.connect("wait.data", "after.x");
    let (journal, settings) = journaled();
    let (_, run) = runtime(settings).execute_async(&build(&builder), Params::new()).await.unwrap();
    let timeline = journal.timeline(run).await.unwrap();
    let time_of = |unit: &str| {
        let entry = timeline.iter().find(|entry| entry.what == "done" && entry.unit == unit).unwrap();
        (entry.started_at.unwrap(), entry.duration.unwrap())
    };
    let (wait_start, waited) = time_of("wait");
    let (after_start, _) = time_of("after");
    assert!(waited >= Duration::from_millis(45), "the duration includes the suspension: {timeline:?}");
    assert!(after_start.saturating_since(wait_start) >= Duration::from_millis(45), "{timeline:?}");
}

mod spans {
    use std::{io, sync::Mutex, thread};

    use kailash::{
        Kind, ParallelRuntime, Result, Runtime,
        exec::NodeOptions,
        node::{
            Body, BuildContext, Context, Input, Inputs, NodeType, Outcome, Output, Outputs, Spec,
            StreamAdapter,
        },
    };
    use tracing_subscriber::{
        fmt::format::FmtSpan,
        layer::{self, Layer, SubscriberExt},
    };

    use super::*;

    /// Logs its own id from a body of the configured kind, and fails for the item 0.
    #[derive(serde::Deserialize, schemars::JsonSchema)]
    struct Log {
        /// `inline`, `compute`, `future` or `blocking`.
        body: String,
    }

    fn log(inputs: &Inputs, cx: &Context) -> Result<Outcome> {
        tracing::info!(from = %cx.unit(), "inside");
        match inputs.get(0) {
            Some(Value::Int(0)) => Err(Error::reject("zero")),
            _ => Ok(Outcome::Done(Outputs::one(1))),
        }
    }

    impl NodeType for Log {
        fn spec() -> Spec {
            Spec::new("Log", "test", "Logs a line.")
                .inputs([Input::optional("item", Kind::Any, "Any value.").streaming()])
                .outputs([Output::new("one", Kind::Int, "The number 1.")])
        }

        fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
            let body = match self.body.as_str() {
                "inline" => Body::inline(|inputs, cx| log(&inputs, cx)),
                "compute" => Body::compute(|inputs, cx| log(&inputs, cx)),
                "future" => Body::future(|inputs: Inputs, cx: Context| async move {
                    tokio::task::yield_now().await;
                    log(&inputs, &cx)
                }),
                _ => Body::future(|inputs: Inputs, cx: Context| async move {
                    let inner = cx.clone();
                    cx.blocking(move || log(&inputs, &inner)).await
                }),
            };
            Ok(body.with_stream_adapter(StreamAdapter::PerItem))
        }
    }

    #[derive(Clone, Default)]
    struct LogBuffer(Arc<Mutex<Vec<u8>>>);

    impl io::Write for LogBuffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().expect("no writer panics").write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Delays every other thread as it leaves a span, as a busy machine would.
    struct SlowExit(thread::ThreadId);

    impl<S: tracing::Subscriber> Layer<S> for SlowExit {
        fn on_exit(&self, _: &tracing::Id, _: layer::Context<'_, S>) {
            if thread::current().id() != self.0 {
                thread::park_timeout(Duration::from_millis(20));
            }
        }
    }

    /// Runs a workflow inside the span `request`, with a subscriber for this thread only, and returns the log.
    fn traced(runtime: &dyn Runtime, builder: &WorkflowBuilder, filter: &str) -> (String, Option<RunError>) {
        let mut registry = kailash::catalog();
        registry.register::<Log>().expect("a new type");
        let workflow = builder.build(&registry).expect("a valid workflow");
        let buffer = LogBuffer::default();
        let writer = buffer.clone();
        let logs = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false);
        let logs = logs.with_span_events(FmtSpan::CLOSE).with_writer(move || writer.clone()).finish();
        let outcome = tracing::subscriber::with_default(logs.with(SlowExit(thread::current().id())), || {
            tracing::info_span!("request").in_scope(|| runtime.execute(&workflow, Params::new()))
        });
        let log = String::from_utf8_lossy(&buffer.0.lock().expect("no writer panics")).into_owned();
        (log, outcome.err())
    }

    const BODIES: [&str; 4] = ["inline", "compute", "future", "blocking"];

    fn runtimes() -> [Box<dyn Runtime>; 2] {
        let services = || kailash::services_in(".").expect("the default services");
        [Box::new(LocalRuntime::new(services())), Box::new(ParallelRuntime::new(services()))]
    }

    /// Has one `Log` for each kind of body, named after it.
    fn all_bodies() -> WorkflowBuilder {
        let mut builder = WorkflowBuilder::new("traced");
        for body in BODIES {
            builder.add_node("Log", body, value!({"body": body}));
        }
        builder
    }

    /// Asserts that `unit` logged inside its span, inside the run's span, inside the caller's span.
    fn assert_nested(log: &str, unit: &str) {
        let line = log.lines().find(|line| line.ends_with(&format!("inside from={unit}"))).expect(log);
        assert!(line.contains(" request:run{") && line.contains("}:node{"), "{line}");
        assert!(line.contains(&format!("unit=\"{unit}\"")), "{line}");
    }

    /// Has a reader that streams `lines` to one `Log` for each of `bodies`.
    fn pipeline(folder: &tempfile::TempDir, lines: &str, bodies: &[&str]) -> (LocalRuntime, WorkflowBuilder) {
        std::fs::write(folder.path().join("items.jsonl"), lines).expect("a file");
        let mut builder = WorkflowBuilder::new("traced");
        builder.add_node("JSONLinesReader", "read", value!({"file_path": "items.jsonl"}));
        for &body in bodies {
            builder.add_node("Log", body, value!({"body": body}));
            builder.connect("read.data", &format!("{body}.item")).stream();
        }
        (LocalRuntime::new(kailash::services_in(folder.path()).expect("the default services")), builder)
    }

    #[test]
    fn every_kind_of_body_logs_inside_the_span_of_the_caller_at_the_level_info() {
        for runtime in runtimes() {
            let (log, _) = traced(&*runtime, &all_bodies(), "info");
            for unit in BODIES {
                let line =
                    log.lines().find(|line| line.ends_with(&format!("inside from={unit}"))).expect(&log);
                assert!(line.contains(" request: "), "{line}");
            }
        }
    }

    #[test]
    fn every_kind_of_body_logs_inside_its_span() {
        let mut builder = all_bodies();
        builder.add_node("Log", "timed", value!({"body": "compute"}));
        builder.options(NodeOptions { timeout_ms: Some(60_000), ..NodeOptions::default() });
        for runtime in runtimes() {
            let (log, error) = traced(&*runtime, &builder, "info,kailash=debug");
            assert!(error.is_none(), "{error:?}");
            BODIES.into_iter().chain(["timed"]).for_each(|unit| assert_nested(&log, unit));
            let closed = |line: &&str| line.contains("unit=\"inline\"") && line.contains(": close");
            let closed: Vec<&str> = log.lines().filter(closed).collect();
            assert!(closed.len() == 1 && closed[0].contains("outcome=\"finished\" duration_ms="), "{log}");
        }
    }

    #[test]
    fn every_stage_of_a_pipeline_logs_inside_its_own_span() {
        let folder = tempfile::tempdir().unwrap();
        let (runtime, builder) = pipeline(&folder, "1\n2\n", &BODIES);
        let (log, error) = traced(&runtime, &builder, "info,kailash=debug");
        assert!(error.is_none(), "{error:?}");
        BODIES.into_iter().for_each(|unit| assert_nested(&log, unit));
    }

    #[test]
    fn failed_stage_has_its_code_in_the_span_and_its_item_in_the_error() {
        for body in ["inline", "compute", "future"] {
            let folder = tempfile::tempdir().unwrap();
            let (runtime, builder) = pipeline(&folder, "1\n0\n2\n", &[body]);
            let (log, error) = traced(&runtime, &builder, "kailash=debug");
            assert!(log.contains("error.type=\"input.rejected\""), "{log}");
            assert_eq!(error.unwrap().errors()[0].error.item(), Some(&value!(0)), "{body}");
        }
    }

    #[test]
    fn filter_selects_the_spans() {
        let [local, _] = runtimes();
        let (log, _) = traced(&*local, &all_bodies(), "info");
        assert!(log.contains("inside") && !log.contains("run{"), "{log}");
        let (log, _) = traced(&*local, &all_bodies(), "info,kailash::run=debug");
        assert!(log.contains("status=\"completed\"") && !log.contains("node{"), "{log}");
    }
}

#[test]
fn secret_stays_masked_under_the_name_of_another_input() -> kailash::Result<()> {
    let login = kailash::Graph::new("login").function("Login", |_: String| Err::<u8, _>("denied".to_owned()));
    let workflow = login.declare_input("password", "item").build()?;
    let params = Params::new().at("password", "hush");
    let error = kailash::runtime()?.execute(&workflow, params).expect_err("the node fails");
    assert!(format!("{error:?}").ends_with("input item: \"***\""), "{error:?}");
    Ok(())
}
