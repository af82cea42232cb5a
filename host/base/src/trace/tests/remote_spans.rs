//! Tests of the spans for peer requests and worker tasks.

use kailash_core::{ErrorKind, RunId, Step, UnitId};
use kailash_runtime::{Tracer, Work};
use tracing::{level_filters::LevelFilter, subscriber::set_default};

use super::{
    super::{PEERS, Spans, TASKS, TraceParent},
    recorder::SpanRecorder,
};

const PARENT: TraceParent = TraceParent { trace: 0xabc, span: 0xdef, sampled: true };

#[test]
fn a_peer_span_records_the_sender_the_operation_and_the_outcome() {
    let recorder = SpanRecorder::new(LevelFilter::DEBUG);
    let _guard = set_default(recorder.clone());
    let spans = Spans::default();
    let peer_span = |operation| spans.peer_span(&"edge-2".into(), operation, PARENT).unwrap();
    peer_span("propose").end("answered", None);
    peer_span("state.put").end("failed", Some((ErrorKind::Conflict, "map.version")));
    drop(peer_span("read_index"));
    let [propose, put, read] = recorder.spans().try_into().unwrap();
    assert_eq!((propose.name, propose.target.as_str(), propose.parent), ("peer", PEERS, None));
    assert_eq!((propose.field("otel.name"), propose.field("from")), (Some("propose"), Some("edge-2")));
    assert_eq!(propose.field("trace_id"), Some("00000000000000000000000000000abc"));
    assert_eq!((propose.field("outcome"), propose.field("otel.status_code")), (Some("answered"), None));
    assert_eq!((put.field("outcome"), put.field("otel.status_code")), (Some("failed"), Some("ERROR")));
    assert_eq!((put.field("error.kind"), put.field("error.type")), (Some("conflict"), Some("map.version")));
    assert_eq!(read.field("outcome"), Some("given_up"), "the request was cancelled");
    assert!(
        [propose, put, read].iter().all(|span| span.ended.is_some() && span.field("duration_ms").is_some())
    );
    assert_eq!(spans.counts(), (0, 0, 0));
}

#[test]
fn an_unexported_span_propagates_the_context_of_its_parent() {
    let _guard = set_default(SpanRecorder::new(LevelFilter::DEBUG));
    let span = Spans::default().peer_span(&"edge-2".into(), "propose", PARENT).unwrap();
    assert_eq!(span.name(), PARENT);
}

#[test]
fn no_peer_span_is_created_if_the_level_is_disabled() {
    let _guard = set_default(SpanRecorder::new(LevelFilter::INFO));
    let spans = Spans::default();
    assert!(spans.peer_span(&"edge-2".into(), "propose", PARENT).is_none());
    assert_eq!(spans.counts(), (0, 0, 0));
}

#[test]
fn a_task_span_records_its_unit_queue_and_worker() {
    let recorder = SpanRecorder::new(LevelFilter::DEBUG);
    let _guard = set_default(recorder.clone());
    let unit = UnitId {
        run: RunId::from_u128(7),
        path: vec![Step { node: "resize".into(), iteration: 0, item: 0 }],
    };
    let work = Work { unit: &unit, attempt: 2, queue: "images", worker: "w-1" };
    Spans::default().begins(&work, PARENT).unwrap().end("finished", None);
    let [task] = recorder.spans().try_into().unwrap();
    assert_eq!((task.name, task.target.as_str()), ("task", TASKS));
    let fields =
        ["unit", "otel.name", "attempt", "queue", "worker", "run_id", "outcome"].map(|name| task.field(name));
    let run = unit.run.to_string();
    assert_eq!(fields.map(Option::unwrap), ["resize", "resize", "2", "images", "w-1", &run, "finished"]);
}
