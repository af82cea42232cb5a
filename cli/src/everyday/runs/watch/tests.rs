//! Tests of the watch model and its rendering, with fixed times.

use std::time::Duration;

use insta::assert_snapshot;
use kailash_core::{ErrorKind, Event, RunId, RunStatus, event::EventKind, exec::Timestamp};
use kailash_host_api::run_response::RunOverview;

use super::{
    client::UnitHistoryEntry,
    feed::RunsSnapshot,
    model::WatchModel,
    render::{WatchRenderer, format_duration},
};
use crate::{client::remote::SseMessage, terminal::term::TermPainter};

const URL: &str = "http://127.0.0.1:8470";
const A: RunId = RunId::from_u128(0xa);
const B: RunId = RunId::from_u128(0xb);
const C: RunId = RunId::from_u128(0xc);
/// How far the local clock is ahead of the host's. The offset must never show in the output.
const CLOCK_OFFSET_MS: i64 = 7_200_000;

fn host_time(millis: i64) -> Timestamp {
    Timestamp::from_unix_millis(1_800_000_000_000 + millis)
}

fn local_time(millis: i64) -> Timestamp {
    host_time(millis + CLOCK_OFFSET_MS)
}

/// Feeds timed events to a model.
struct ModelFixture(WatchModel);

impl ModelFixture {
    fn new(only: Option<RunId>) -> Self {
        Self(WatchModel::new(only))
    }

    fn emit(&mut self, millis: i64, run: RunId, unit: Option<&str>, attempt: u32, kind: EventKind) {
        let attempt = unit.map(|_| attempt);
        let event = Event {
            v: 1,
            run,
            seq: 0,
            at: host_time(millis),
            unit: unit.map(Into::into),
            attempt,
            what: kind,
        };
        let data = serde_json::to_string(&event).unwrap();
        self.0.apply_message(&SseMessage { event: "event".into(), data }, local_time(millis));
    }

    fn start_run(&mut self, millis: i64, run: RunId, workflow: &str, nodes: usize) {
        self.emit(millis, run, None, 1, EventKind::RunStarted { workflow: workflow.into(), nodes });
    }

    fn end_run(&mut self, millis: i64, run: RunId, status: RunStatus) {
        self.emit(millis, run, None, 1, EventKind::RunFinished { status, duration_ms: 1.0 });
    }

    fn start(&mut self, millis: i64, run: RunId, unit: &str) {
        self.emit(millis, run, Some(unit), 1, EventKind::NodeStarted);
    }

    fn finish(&mut self, millis: i64, run: RunId, unit: &str, duration_ms: f64) {
        self.emit(millis, run, Some(unit), 1, EventKind::NodeFinished { duration_ms });
    }

    fn fail(&mut self, millis: i64, run: RunId, unit: &str) {
        let message = "no route to \u{1b}[31mhost".into();
        let kind =
            EventKind::NodeFailed { kind: ErrorKind::Unavailable, code: "sql.connect".into(), message };
        self.emit(millis, run, Some(unit), 1, kind);
    }

    fn lag(&mut self, missed: u64) {
        let data = format!("{{\"missed\":{missed}}}");
        self.0.apply_message(&SseMessage { event: "lagged".into(), data }, local_time(0));
    }

    fn render(&self, millis: i64, width: usize, height: usize) -> String {
        let renderer = WatchRenderer { width, height, paint: TermPainter::none() };
        let lines = renderer.lines(&self.0, URL, local_time(millis));
        assert!(lines.len() <= height, "{lines:#?}");
        assert!(lines.iter().all(|line| line.chars().count() <= width), "{lines:#?}");
        lines.join("\n")
    }
}

fn run_entry(
    run_id: RunId,
    workflow: &str,
    status: RunStatus,
    started: i64,
    ended: Option<i64>,
) -> RunOverview {
    RunOverview::new(run_id, workflow.into(), status, host_time(started), ended.map(host_time))
}

fn busy() -> ModelFixture {
    let mut fixture = ModelFixture::new(None);
    fixture.start_run(0, A, "ingest", 12);
    fixture.start(10, A, "read");
    fixture.finish(60, A, "read", 50.0);
    fixture.start(70, A, "load");
    fixture.start(80, A, "count#17");
    fixture.start_run(40_000, B, "report for the morning", 3);
    fixture.start(40_100, B, "send");
    fixture.fail(40_200, B, "send");
    fixture.start_run(50_000, C, "export", 2);
    fixture.fail(50_300, C, "connect");
    fixture.end_run(50_400, C, RunStatus::Failed);
    fixture
}

#[test]
fn active_and_ended_runs_have_one_row_each() {
    let fixture = busy();
    assert_snapshot!(fixture.render(64_000, 100, 20));
}

#[test]
fn small_terminal_shows_what_fits_and_counts_the_rest() {
    let mut fixture = busy();
    for run in 100..140 {
        fixture.start_run(51_000, RunId::from_u128(run), "many", 1);
    }
    assert_snapshot!(fixture.render(64_000, 60, 10));
    for (width, height) in (50..120).zip(0..40) {
        fixture.render(64_000, width, height);
    }
}

#[test]
fn the_nodes_of_a_run_have_a_line_each() {
    let mut fixture = ModelFixture::new(Some(A));
    fixture.start_run(0, A, "ingest", 9);
    fixture.start_run(0, B, "another", 1);
    fixture.start(10, A, "read");
    fixture.finish(60, A, "read", 50.0);
    fixture.start(70, A, "load");
    let progress = EventKind::NodeProgress { message: "rows".into(), done: 5000, total: Some(12_000) };
    fixture.emit(80, A, Some("load"), 1, progress);
    fixture.start(90, A, "post");
    let retrying = EventKind::NodeRetrying { message: "connection refused".into(), delay_ms: 500.0 };
    fixture.emit(200, A, Some("post"), 1, retrying);
    fixture.start(90, A, "each");
    for item in ["each/item", "each/item[1]", "each/item[2]"] {
        fixture.start(95, A, item);
        fixture.finish(96, A, item, 1.0);
    }
    let suspended = EventKind::NodeSuspended { until: Some(host_time(3_600_000)), signal: Some("go".into()) };
    fixture.emit(100, A, Some("wait"), 1, suspended);
    fixture.emit(110, A, Some("audit"), 1, EventKind::NodeSkipped);
    fixture.start(110, A, "write");
    fixture.fail(120, A, "write");
    assert_snapshot!(fixture.render(61_000, 100, 20));
    fixture.end_run(62_000, A, RunStatus::Failed);
    assert_eq!(fixture.0.final_status(), Some(RunStatus::Failed));
    assert_snapshot!(fixture.render(99_000, 100, 20));
    assert_snapshot!(fixture.render(99_000, 50, 7));
}

#[test]
fn run_that_started_earlier_is_marked_as_partial() {
    let mut fixture = ModelFixture::new(None);
    fixture.0.apply_snapshot(&RunsSnapshot {
        runs: vec![run_entry(A, "ingest", RunStatus::Running, 0, None)],
        history: Vec::new(),
    });
    fixture.finish(5_000, A, "load", 10.0);
    assert!(
        fixture.render(5_000, 100, 9).contains("ingest       5.0 s         1+"),
        "{}",
        fixture.render(5_000, 100, 9)
    );
    fixture.start_run(5_000, B, "new", 2);
    assert!(fixture.render(5_000, 100, 9).contains("0/2"));
    fixture.lag(1234);
    assert!(fixture.render(5_000, 100, 9).contains("0+/2"), "events were missed");
    assert!(fixture.render(5_000, 100, 9).contains("lagged: 1234 events"));
}

#[test]
fn history_of_the_selected_run_is_applied() {
    let entry = |kind: &str, unit: &str| UnitHistoryEntry {
        kind: kind.into(),
        unit: Some(unit.into()),
        code: None,
        signal: None,
        at: None,
    };
    let mut fixture = ModelFixture::new(Some(A));
    let history = vec![
        entry("started", "read"),
        entry("done", "read"),
        entry("started", "post"),
        entry("done", "each/item"),
    ];
    fixture.0.apply_snapshot(&RunsSnapshot {
        runs: vec![run_entry(A, "ingest", RunStatus::Running, 0, None)],
        history,
    });
    let shown = fixture.render(1_000, 100, 9);
    assert!(shown.contains("✓ read") && shown.contains("▸ post") && shown.contains("▸ each"), "{shown}");
    assert!(shown.contains("1 done"), "{shown}");
}

#[test]
fn snapshot_ends_runs_and_stale_events_do_not_revive_them() {
    let mut fixture = busy();
    let runs = vec![
        run_entry(B, "report", RunStatus::Running, 40_000, None),
        run_entry(A, "ingest", RunStatus::Completed, 0, Some(60_000)),
    ];
    fixture.0.apply_snapshot(&RunsSnapshot { runs, history: Vec::new() });
    fixture.start(59_000, A, "late");
    let ids = |runs: Vec<&super::run::WatchedRun>| runs.iter().map(|run| run.id).collect::<Vec<_>>();
    assert_eq!(ids(fixture.0.active.values().collect()), [B]);
    assert_eq!(ids(fixture.0.ended.iter().collect()), [A, C]);
    fixture.0.apply_snapshot(&RunsSnapshot { runs: Vec::new(), history: Vec::new() });
    assert!(fixture.0.active.is_empty(), "the host no longer lists the run");
}

#[test]
fn disconnect_shows_the_time_until_the_next_attempt() {
    let mut fixture = busy();
    fixture.0.record_disconnect(
        "the host closed the event stream",
        local_time(60_000),
        Duration::from_secs(4),
    );
    assert!(fixture.render(61_500, 100, 20).contains("the host closed the event stream: retrying in 3 s"));
    fixture.0.apply_snapshot(&RunsSnapshot { runs: Vec::new(), history: Vec::new() });
    assert!(!fixture.render(61_500, 100, 20).contains("retrying in"));
}

#[test]
fn suspended_run_stays_visible_and_resumes() {
    let mut fixture = ModelFixture::new(Some(A));
    fixture.start_run(0, A, "approve", 2);
    fixture.emit(10, A, Some("wait"), 1, EventKind::NodeSuspended { until: None, signal: Some("go".into()) });
    fixture.emit(20, A, None, 1, EventKind::RunSuspended { until: None, signals: vec!["go".into()] });
    assert_eq!(fixture.0.final_status(), None);
    assert!(fixture.render(1_000, 100, 9).contains("suspended"), "{}", fixture.render(1_000, 100, 9));
    fixture.emit(5_000, A, None, 1, EventKind::RunResumed { workflow: "approve".into(), nodes: 2 });
    fixture.emit(5_001, A, Some("wait"), 1, EventKind::NodeWoken { signal: true });
    fixture.finish(5_002, A, "wait", 1.0);
    fixture.end_run(5_003, A, RunStatus::Completed);
    assert_eq!(fixture.0.final_status(), Some(RunStatus::Completed));
    assert!(
        fixture.render(9_000, 100, 9).contains("completed  5.0 s"),
        "measured from the first start: {}",
        fixture.render(9_000, 100, 9)
    );
}

#[test]
fn event_rate_covers_the_last_seconds() {
    let mut fixture = ModelFixture::new(None);
    for millis in 0..50 {
        fixture.start(10_000 + millis * 20, A, "x");
    }
    assert!(
        (fixture.0.rate(local_time(11_000)) - 10.0).abs() < 0.01,
        "{}",
        fixture.0.rate(local_time(11_000))
    );
    assert!(fixture.0.rate(local_time(20_000)) < 0.01);
}

#[test]
fn unknown_events_are_ignored() {
    let mut fixture = busy();
    fixture.lag(0);
    let before = fixture.render(64_000, 100, 20);
    for data in ["", "[]", "{\"type\":\"node.dreamed\"}", "{\"missed\":"] {
        fixture.0.apply_message(
            &SseMessage { event: "node.dreamed".into(), data: data.into() },
            local_time(64_000),
        );
        fixture
            .0
            .apply_message(&SseMessage { event: "lagged".into(), data: data.into() }, local_time(64_000));
    }
    assert_eq!(fixture.render(64_000, 100, 20), before);
}

#[test]
fn memory_is_bounded_however_many_runs_there_are() {
    let mut fixture = ModelFixture::new(None);
    for run in 0..6_000 {
        fixture.start_run(0, RunId::from_u128(run), "many", 1);
    }
    assert_eq!(fixture.0.active.len(), 4096);
    for run in 0..6_000 {
        fixture.end_run(1, RunId::from_u128(run), RunStatus::Completed);
    }
    assert_eq!((fixture.0.active.len(), fixture.0.ended.len()), (0, 50));
}

#[test]
fn times_have_at_most_eight_columns() {
    let durations = [2.3, 999.4, 59_960.0, 61_000.0, 7_260_000.0, 180_000_000.0];
    let formatted = durations.map(|millis: f64| format_duration(Duration::from_secs_f64(millis / 1e3)));
    assert_eq!(formatted, ["2.3 ms", "999 ms", "60.0 s", "1m 01s", "2h 01m", "2d 02h"]);
    assert!(formatted.iter().all(|text| text.len() <= 8));
}
