//! Tests of the conversion of run events to spans.

use kailash_core::{ErrorKind, Event, RunId, RunStatus, Text, event::EventKind, exec::Timestamp};
use kailash_runtime::{Hook, spans::span_name};
use tracing::{level_filters::LevelFilter, subscriber::set_default};

use super::{
    super::{NODES, RUNS, Spans, TraceParent},
    recorder::SpanRecorder,
};

const A: RunId = RunId::from_u128(0xa);
const B: RunId = RunId::from_u128(0xb);

struct SpanHarness {
    spans: Spans,
    hook: Hook,
}

impl SpanHarness {
    fn new(spans: Spans) -> Self {
        Self { hook: spans.hook(), spans }
    }

    fn emit(&self, run: RunId, unit: Option<&str>, attempt: Option<u32>, kind: EventKind) {
        let unit = unit.map(Text::from);
        (self.hook)(&Event {
            v: 1,
            run,
            seq: 0,
            at: Timestamp::from_unix_millis(0),
            unit,
            attempt,
            what: kind,
        });
    }

    fn start_run(&self, run: RunId) {
        self.emit(run, None, None, EventKind::RunStarted { workflow: "ingest".into(), nodes: 3 });
    }

    fn end_run(&self, run: RunId, status: RunStatus) {
        self.emit(run, None, None, EventKind::RunFinished { status, duration_ms: 12.5 });
    }

    fn start_node(&self, run: RunId, unit: &str, attempt: u32) {
        self.emit(run, Some(unit), Some(attempt), EventKind::NodeStarted);
    }

    fn finish_node(&self, run: RunId, unit: &str) {
        self.emit(run, Some(unit), Some(1), EventKind::NodeFinished { duration_ms: 1.5 });
    }
}

fn failed() -> EventKind {
    let message = "the password hunter2 is wrong".into();
    EventKind::NodeFailed { kind: ErrorKind::Denied, code: "sql.connect".into(), message }
}

fn retrying() -> EventKind {
    EventKind::NodeRetrying { message: "the password hunter2 is wrong".into(), delay_ms: 10.0 }
}

#[test]
fn a_run_has_a_span_with_a_child_for_each_node_attempt() {
    let recorder = SpanRecorder::new(LevelFilter::DEBUG);
    let _guard = set_default(recorder.clone());
    let harness = SpanHarness::new(Spans::default());
    harness.start_run(A);
    harness.start_node(A, "read", 1);
    harness.finish_node(A, "read");
    harness.end_run(A, RunStatus::Completed);
    let [run, read] = recorder.spans().try_into().unwrap();
    assert_eq!((run.name, run.target.as_str(), run.parent), ("run", RUNS, None));
    assert_eq!(run.field("run_id"), Some(A.to_string().as_str()));
    assert_eq!((run.field("workflow"), run.field("nodes")), (Some("ingest"), Some("3")));
    assert_eq!((run.field("status"), run.field("duration_ms")), (Some("completed"), Some("12.5")));
    assert_eq!((read.name, read.target.as_str(), read.parent), ("node", NODES, Some(0)));
    assert_eq!((read.field("unit"), read.field("attempt")), (Some("read"), Some("1")));
    assert_eq!((read.field("outcome"), read.field("duration_ms")), (Some("finished"), Some("1.5")));
    assert!(run.started <= read.started && read.started <= read.ended.unwrap() && read.ended <= run.ended);
    assert_eq!(harness.spans.counts(), (0, 0, 0));
}

#[test]
fn every_attempt_has_a_span_without_error_messages() {
    let recorder = SpanRecorder::new(LevelFilter::DEBUG);
    let _guard = set_default(recorder.clone());
    let harness = SpanHarness::new(Spans::default());
    harness.start_run(A);
    harness.start_node(A, "read", 1);
    harness.emit(A, Some("read"), Some(1), retrying());
    assert!(
        recorder.with_field("attempt", "1")[0].ended.is_some(),
        "the retry delay is not part of the span"
    );
    harness.start_node(A, "read", 2);
    harness.emit(A, Some("read"), None, failed());
    harness.end_run(A, RunStatus::Failed);
    let outcomes: Vec<_> =
        recorder.with_field("unit", "read").iter().map(|span| span.fields["outcome"].clone()).collect();
    assert_eq!(outcomes, ["retried", "failed"]);
    let last = &recorder.with_field("attempt", "2")[0];
    assert_eq!((last.field("error.kind"), last.field("error.type")), (Some("denied"), Some("sql.connect")));
    assert!(last.fields.contains_key("duration_ms"), "the span has a duration although the event has none");
    let errors = recorder.with_field("otel.status_code", "ERROR");
    assert_eq!(errors.len(), 3, "both attempts and the run");
    assert!(!format!("{:?}", recorder.spans()).contains("hunter2"));
}

#[test]
fn a_suspended_node_ends_its_span_and_a_resumed_run_gets_a_new_span() {
    let recorder = SpanRecorder::new(LevelFilter::DEBUG);
    let _guard = set_default(recorder.clone());
    let harness = SpanHarness::new(Spans::default());
    harness.start_run(A);
    harness.start_node(A, "wait", 1);
    harness.emit(
        A,
        Some("wait"),
        Some(1),
        EventKind::NodeSuspended { until: None, signal: Some("go".into()) },
    );
    harness.emit(A, None, None, EventKind::RunSuspended { until: None, signals: vec!["go".into()] });
    assert!(recorder.spans().iter().all(|span| span.ended.is_some()));
    harness.start_run(A);
    harness.emit(A, Some("wait"), None, EventKind::NodeWoken { signal: true });
    harness.start_node(A, "wait", 1);
    harness.finish_node(A, "wait");
    harness.end_run(A, RunStatus::Completed);
    let runs = recorder.with_field("run_id", &A.to_string());
    assert_eq!((runs[0].field("status"), runs[1].field("status")), (Some("suspended"), Some("completed")));
    let waits = recorder.with_field("unit", "wait");
    assert_eq!((waits[0].field("outcome"), waits[1].field("outcome")), (Some("suspended"), Some("finished")));
    assert_eq!((waits[0].parent, waits[1].parent), (Some(0), Some(2)));
    assert_eq!(harness.spans.counts(), (0, 0, 0));
}

#[test]
fn skipped_nodes_are_counted_and_a_failure_without_a_start_gets_a_span() {
    let recorder = SpanRecorder::new(LevelFilter::DEBUG);
    let _guard = set_default(recorder.clone());
    let harness = SpanHarness::new(Spans::default());
    harness.start_run(A);
    harness.emit(A, Some("cycle"), None, failed());
    harness.emit(A, Some("after"), None, EventKind::NodeSkipped);
    harness.emit(A, Some("last"), None, EventKind::NodeSkipped);
    harness.end_run(A, RunStatus::Failed);
    let [run, cycle] = recorder.spans().try_into().unwrap();
    assert_eq!(run.field("skipped"), Some("2"));
    assert_eq!(
        (cycle.field("unit"), cycle.field("outcome"), cycle.field("attempt")),
        (Some("cycle"), Some("failed"), None)
    );
}

#[test]
fn a_nested_unit_is_a_child_of_the_enclosing_span() {
    let recorder = SpanRecorder::new(LevelFilter::DEBUG);
    let _guard = set_default(recorder.clone());
    let harness = SpanHarness::new(Spans::default());
    harness.start_run(A);
    harness.emit(A, Some("each"), None, EventKind::NodeStarted);
    harness.start_node(A, "each/item[1]", 1);
    harness.finish_node(A, "each/item[1]");
    harness.finish_node(A, "each");
    harness.start_node(A, "each/late", 1);
    harness.end_run(A, RunStatus::Completed);
    let spans = recorder.spans();
    assert_eq!((spans[1].field("unit"), spans[1].parent), (Some("each"), Some(0)));
    assert_eq!((spans[2].field("unit"), spans[2].parent), (Some("each/item[1]"), Some(1)));
    assert_eq!((spans[3].field("unit"), spans[3].parent), (Some("each/late"), Some(0)));
    assert_eq!(spans[2].field("otel.name"), Some("each/item"));
}

#[test]
fn the_end_of_a_run_closes_only_its_own_open_spans() {
    let recorder = SpanRecorder::new(LevelFilter::DEBUG);
    let _guard = set_default(recorder.clone());
    let harness = SpanHarness::new(Spans::default());
    harness.start_run(A);
    harness.start_run(B);
    harness.start_node(A, "slow", 1);
    harness.start_node(B, "slow", 1);
    harness.end_run(A, RunStatus::Cancelled);
    harness.finish_node(A, "slow");
    let slow = recorder.with_field("unit", "slow");
    assert_eq!((slow[0].parent, slow[0].field("outcome")), (Some(0), Some("given_up")));
    assert_eq!((slow[1].parent, slow[1].ended), (Some(1), None));
    assert_eq!(recorder.spans()[0].field("otel.status_code"), None, "a cancellation is not an error");
    assert_eq!(harness.spans.counts(), (2, 1, 0));
}

#[test]
fn nothing_is_stored_if_spans_are_disabled() {
    let recorder = SpanRecorder::new(LevelFilter::INFO);
    let _guard = set_default(recorder.clone());
    let harness = SpanHarness::new(Spans::default());
    harness.spans.set_parent(A, TraceParent { trace: 1, span: 2, sampled: true });
    harness.start_run(A);
    harness.start_node(A, "read", 1);
    assert_eq!(harness.spans.counts(), (0, 0, 0));
    harness.finish_node(A, "read");
    harness.end_run(A, RunStatus::Completed);
    assert!(recorder.spans().is_empty());
}

#[test]
fn spans_beyond_the_limit_are_dropped_and_counted() {
    let recorder = SpanRecorder::new(LevelFilter::DEBUG);
    let _guard = set_default(recorder.clone());
    let harness = SpanHarness::new(Spans::with_limit(2));
    harness.start_run(A);
    for unit in ["one", "two", "three"] {
        harness.start_node(A, unit, 1);
    }
    harness.start_run(B);
    assert_eq!((harness.spans.counts(), recorder.spans().len()), ((2, 1, 0), 2));
    for unit in ["one", "two", "three"] {
        harness.finish_node(A, unit);
    }
    harness.end_run(B, RunStatus::Completed);
    harness.end_run(A, RunStatus::Completed);
    assert_eq!(recorder.spans()[0].field("spans_missed"), Some("2"));
    harness.start_run(B);
    assert_eq!(recorder.spans().len(), 3, "ended spans free their slots");
}

#[test]
fn a_run_records_its_remote_trace_and_a_rejected_run_drops_its_parent() {
    let recorder = SpanRecorder::new(LevelFilter::DEBUG);
    let _guard = set_default(recorder.clone());
    let harness = SpanHarness::new(Spans::default());
    let parent = TraceParent { trace: 0xabc, span: 2, sampled: true };
    harness.spans.set_parent(A, parent);
    harness.spans.set_parent(B, parent);
    harness.spans.clear_parent(B);
    harness.start_run(A);
    assert_eq!(recorder.spans()[0].field("trace_id"), Some("00000000000000000000000000000abc"));
    assert_eq!(harness.spans.counts(), (1, 1, 0));
}

#[test]
fn iterations_and_items_of_a_node_share_a_span_name() {
    assert_eq!(span_name("read"), "read");
    assert_eq!(span_name("inc#4"), "inc");
    assert_eq!(span_name("outer[2]/inner[7]#1"), "outer/inner");
    assert_eq!(span_name("a#b[c]"), "a#b[c]");
}
