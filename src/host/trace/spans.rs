//! Turns run events into spans: one per run, with one child per node attempt.
//!
//! Hooks are called synchronously, so a span starts and ends at the time of its events. If a run's span is disabled,
//! nothing is stored for the run. A span holds only names, ids, codes and times; messages are omitted, because they may
//! quote a value.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Instant,
};

use kailash_core::{ErrorKind, Event, RunId, RunStatus, Text, TraceParent, event::EventKind, node::Context};
use kailash_runtime::Hook;
use tracing::{Span, debug_span, field::Empty, level_filters::LevelFilter};

use super::propagation;

/// The target of spans of runs, at level DEBUG.
pub const RUNS: &str = "kailash::run";
/// The target of spans of nodes, at level DEBUG.
pub const NODES: &str = "kailash::node";

/// The maximum number of open spans. Further runs and nodes get none.
const MAX_OPEN_SPANS: usize = 65_536;

/// Creates the spans of a host. Clones share them.
#[derive(Clone)]
pub struct Spans(Arc<Inner>);

impl std::fmt::Debug for Spans {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Spans")
    }
}

struct Inner {
    /// The number of open spans. While it is 0, an event costs one atomic load.
    open: AtomicUsize,
    limit: usize,
    /// Whether the warning about the limit was logged.
    limit_logged: AtomicBool,
    runs: Mutex<HashMap<RunId, Arc<Mutex<RunSpans>>>>,
    /// The remote parents of runs that have not started yet.
    parents: Mutex<HashMap<RunId, TraceParent>>,
}

/// The spans of a run.
struct RunSpans {
    root: TimedSpan,
    nodes: HashMap<Text, TimedSpan>,
    skipped: u64,
    /// How many attempts got no span.
    missed: u64,
}

pub(super) struct TimedSpan {
    span: Span,
    started: Instant,
}

impl TimedSpan {
    pub(super) fn new(span: Span) -> Self {
        Self { span, started: Instant::now() }
    }

    /// Ends the span with `outcome`.
    pub(super) fn end_as(self, outcome: &str, failure: Option<(ErrorKind, &str)>, duration_ms: Option<f64>) {
        self.span.record("outcome", outcome);
        if let Some((kind, code)) = failure {
            self.span.record("error.kind", kind.as_str());
            self.span.record("error.type", code);
        }
        if matches!(outcome, "failed" | "retried") {
            self.span.record("otel.status_code", "ERROR");
        }
        self.end(duration_ms);
    }

    /// Ends the span. Uses the event's `duration_ms` if it has one, and the measured time otherwise.
    fn end(self, duration_ms: Option<f64>) {
        let elapsed_ms = || self.started.elapsed().as_secs_f64() * 1e3;
        self.span.record("duration_ms", duration_ms.unwrap_or_else(elapsed_ms));
    }
}

impl Default for Spans {
    fn default() -> Self {
        Self::with_limit(MAX_OPEN_SPANS)
    }
}

impl Spans {
    pub(super) fn with_limit(limit: usize) -> Self {
        Self(Arc::new(Inner {
            open: AtomicUsize::new(0),
            limit,
            limit_logged: AtomicBool::new(false),
            runs: Mutex::default(),
            parents: Mutex::default(),
        }))
    }

    /// Returns the runtime hook that turns events into spans.
    pub fn hook(&self) -> Hook {
        let this = self.clone();
        Arc::new(move |event| this.on_event(event))
    }

    /// Sets the remote parent of a run that has not started. Stores nothing if spans are disabled.
    pub fn set_parent(&self, run: RunId, parent: TraceParent) {
        if LevelFilter::current() >= LevelFilter::DEBUG {
            lock(&self.0.parents).insert(run, parent);
        }
    }

    /// Removes the parent of a run that will not start.
    pub fn clear_parent(&self, run: RunId) {
        lock(&self.0.parents).remove(&run);
    }

    /// Returns the trace context of the attempt that `cx` belongs to, or `None` if its span is not exported.
    #[must_use]
    pub fn span_of(&self, cx: &Context) -> Option<TraceParent> {
        if self.0.open.load(Ordering::Acquire) == 0 {
            return None;
        }
        let unit = cx.unit();
        let run = lock(&self.0.runs).get(&unit.run).cloned()?;
        let run = lock(&run);
        propagation::trace_parent_of(&run.nodes.get(unit.to_string().as_str())?.span)
    }

    fn on_event(&self, event: &Event) {
        match &event.what {
            EventKind::RunStarted { workflow, nodes } | EventKind::RunResumed { workflow, nodes } => {
                self.start_run(event.run, workflow, *nodes);
            }
            _ if self.0.open.load(Ordering::Acquire) == 0 => {}
            EventKind::RunFinished { status, duration_ms } => {
                self.end_run(event.run, *status, Some(*duration_ms));
            }
            EventKind::RunSuspended { .. } => self.end_run(event.run, RunStatus::Suspended, None),
            _ => {
                let run = lock(&self.0.runs).get(&event.run).cloned();
                if let (Some(run), Some(unit)) = (run, &event.unit) {
                    self.on_node_event(&mut lock(&run), unit, event);
                }
            }
        }
    }

    fn start_run(&self, id: RunId, workflow: &Text, nodes: usize) {
        let parent = lock(&self.0.parents).remove(&id);
        if !self.acquire_slot() {
            return;
        }
        let span = debug_span!(
            target: RUNS, parent: None, "run", otel.name = workflow.as_str(), run_id = %id,
            workflow = workflow.as_str(), nodes, status = Empty, skipped = Empty, duration_ms = Empty,
            trace_id = Empty, spans_missed = Empty, otel.status_code = Empty,
        );
        if span.is_disabled() {
            return self.release_slot();
        }
        if let Some(parent) = parent {
            span.record("trace_id", format!("{:032x}", parent.trace));
            propagation::set_remote_parent(&span, parent);
        }
        let run = RunSpans { root: TimedSpan::new(span), nodes: HashMap::new(), skipped: 0, missed: 0 };
        lock(&self.0.runs).insert(id, Arc::new(Mutex::new(run)));
    }

    fn end_run(&self, id: RunId, status: RunStatus, duration_ms: Option<f64>) {
        let Some(run) = lock(&self.0.runs).remove(&id) else { return };
        let mut run = lock(&run);
        for (_, node) in run.nodes.drain() {
            node.end_as("given_up", None, None);
            self.release_slot();
        }
        let root = std::mem::replace(&mut run.root, TimedSpan::new(Span::none()));
        root.span.record("status", status.as_str());
        for (name, count) in [("skipped", run.skipped), ("spans_missed", run.missed)] {
            if count > 0 {
                root.span.record(name, count);
            }
        }
        if status == RunStatus::Failed {
            root.span.record("otel.status_code", "ERROR");
        }
        root.end(duration_ms);
        self.release_slot();
    }

    fn on_node_event(&self, run: &mut RunSpans, unit: &Text, event: &Event) {
        match &event.what {
            EventKind::NodeStarted => self.start_node(run, unit, event.attempt),
            EventKind::NodeFinished { duration_ms } => {
                self.end_node(run, unit, "finished", None, Some(*duration_ms));
            }
            EventKind::NodeFailed { kind, code, .. } => {
                // A cycle whose condition failed, or a rejected node, has no start event.
                if !run.nodes.contains_key(unit) {
                    self.start_node(run, unit, event.attempt);
                }
                self.end_node(run, unit, "failed", Some((*kind, code)), None);
            }
            EventKind::NodeRetrying { .. } => self.end_node(run, unit, "retried", None, None),
            EventKind::NodeSuspended { .. } => self.end_node(run, unit, "suspended", None, None),
            EventKind::NodeSkipped => run.skipped += 1,
            _ => {}
        }
    }

    fn start_node(&self, run: &mut RunSpans, unit: &Text, attempt: Option<u32>) {
        if !self.acquire_slot() {
            run.missed += 1;
            return;
        }
        // A nested unit becomes a child of its enclosing node, if that node is running.
        let enclosing = unit.rsplit_once('/').and_then(|(enclosing, _)| run.nodes.get(enclosing));
        let parent = enclosing.unwrap_or(&run.root).span.id();
        let span = debug_span!(
            target: NODES, parent: parent, "node", otel.name = span_name(unit).as_str(), unit = unit.as_str(),
            attempt = attempt, outcome = Empty, duration_ms = Empty, error.kind = Empty, error.type = Empty,
            otel.status_code = Empty,
        );
        if span.is_disabled() {
            return self.release_slot();
        }
        if run.nodes.insert(unit.clone(), TimedSpan::new(span)).is_some() {
            self.release_slot();
        }
    }

    fn end_node(
        &self,
        run: &mut RunSpans,
        unit: &Text,
        outcome: &str,
        failure: Option<(ErrorKind, &str)>,
        duration_ms: Option<f64>,
    ) {
        let Some(node) = run.nodes.remove(unit) else { return };
        node.end_as(outcome, failure, duration_ms);
        self.release_slot();
    }

    pub(super) fn acquire_slot(&self) -> bool {
        if self.0.open.fetch_add(1, Ordering::AcqRel) < self.0.limit {
            return true;
        }
        self.release_slot();
        if !self.0.limit_logged.swap(true, Ordering::AcqRel) {
            tracing::warn!(limit = self.0.limit, "too many spans are open: some runs and nodes get none");
        }
        false
    }

    pub(super) fn release_slot(&self) {
        self.0.open.fetch_sub(1, Ordering::AcqRel);
    }

    #[cfg(test)]
    pub(super) fn counts(&self) -> (usize, usize, usize) {
        let parents = lock(&self.0.parents).len();
        (self.0.open.load(Ordering::Acquire), lock(&self.0.runs).len(), parents)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the span name of a unit. It is the same for all iterations and items, so that they can be compared.
pub(super) fn span_name(unit: &str) -> String {
    let mut steps = unit.split('/').map(|step| {
        let step = strip_index(step, "#", "");
        strip_index(step, "[", "]")
    });
    let first = steps.next().unwrap_or_default().to_owned();
    steps.fold(first, |name, step| name + "/" + step)
}

/// Strips a trailing number between `open` and `close` from `step`.
fn strip_index<'s>(step: &'s str, open: &str, close: &str) -> &'s str {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match step.strip_suffix(close).and_then(|step| step.rsplit_once(open)) {
        Some((name, inside)) if is_number(inside) => name,
        _ => step,
    }
}
