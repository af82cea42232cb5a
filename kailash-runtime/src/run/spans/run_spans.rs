//! Turns the events of one run into spans: one for the run, with one child per node attempt.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use kailash_core::{ErrorKind, Event, RunId, RunStatus, Text, event::EventKind, locks::MutexExt};
use tracing::{Dispatch, Id, Level, Span, debug_span, dispatcher, field::Empty, level_filters::LevelFilter};

use super::{SpanLimit, TimedSpan};

/// The target of spans of runs, at level DEBUG.
pub const RUNS: &str = "kailash::run";
/// The target of spans of nodes, at level DEBUG.
pub const NODES: &str = "kailash::node";

/// The spans of one run. Clones share them.
#[derive(Clone, Debug)]
pub struct RunSpans(Arc<SharedSpans>);

#[derive(Debug)]
struct SharedSpans {
    /// The subscriber of the run's span. A child that another subscriber creates would name an unknown parent.
    subscriber: Dispatch,
    /// `None` after the end of the run.
    open: Mutex<Option<OpenSpans>>,
}

#[derive(Debug)]
struct OpenSpans {
    root: TimedSpan,
    nodes: HashMap<Text, TimedSpan>,
    limit: Arc<SpanLimit>,
    skipped: u64,
    /// How many attempts got no span.
    missed: u64,
}

impl RunSpans {
    /// Starts the span of a run below `parent`, and passes it to `prepare`. Returns `None` if the span is disabled or
    /// too many are open.
    pub fn start(
        run: RunId,
        (workflow, nodes): (&str, usize),
        parent: Option<Id>,
        limit: &Arc<SpanLimit>,
        prepare: impl FnOnce(&Span),
    ) -> Option<Self> {
        if !limit.acquire() {
            return None;
        }
        let span = debug_span!(
            target: RUNS, parent: parent, "run", otel.name = workflow, run_id = %run, workflow, nodes,
            status = Empty, skipped = Empty, duration_ms = Empty, trace_id = Empty, spans_missed = Empty,
            otel.status_code = Empty,
        );
        let Some(subscriber) = span.with_subscriber(|(_, subscriber)| subscriber.clone()) else {
            limit.release();
            return None;
        };
        prepare(&span);
        let root = TimedSpan::new(span);
        let limit = Arc::clone(limit);
        let open = OpenSpans { root, nodes: HashMap::new(), limit, skipped: 0, missed: 0 };
        Some(Self(Arc::new(SharedSpans { subscriber, open: Mutex::new(Some(open)) })))
    }

    /// Starts the span of a run below the current span. Also returns whether nodes get spans, which needs the run's
    /// events.
    pub(crate) fn start_in_current(run: RunId, workflow: (&str, usize)) -> Option<(Self, bool)> {
        // Without a subscriber for this level, a run costs one atomic load and no allocation.
        if LevelFilter::current() < LevelFilter::DEBUG {
            return None;
        }
        let has_nodes = tracing::span_enabled!(target: NODES, Level::DEBUG);
        let spans = Self::start(run, workflow, Span::current().id(), &Arc::default(), |_| {})?;
        Some((spans, has_nodes))
    }

    /// Returns the span of the run, which is disabled after its end.
    pub(crate) fn root(&self) -> Span {
        self.0.open.locked().as_ref().map_or_else(Span::none, |open| open.root.span.clone())
    }

    /// Returns the span of the running attempt at `unit`.
    #[must_use]
    pub fn node(&self, unit: &str) -> Option<Span> {
        Some(self.0.open.locked().as_ref()?.nodes.get(unit)?.span.clone())
    }

    /// Starts or ends the spans that `event` concerns.
    pub fn on_event(&self, event: &Event) {
        let Some(unit) = &event.unit else { return self.on_run_event(&event.what) };
        if let Some(open) = self.0.open.locked().as_mut() {
            dispatcher::with_default(&self.0.subscriber, || open.on_node_event(unit, event));
        }
    }

    /// Ends all spans if `kind` is the final event of a run.
    pub(crate) fn on_run_event(&self, kind: &EventKind) {
        let (status, duration_ms) = match kind {
            EventKind::RunFinished { status, duration_ms } => (*status, Some(*duration_ms)),
            EventKind::RunSuspended { .. } => (RunStatus::Suspended, None),
            _ => return,
        };
        let Some(open) = self.0.open.locked().take() else { return };
        dispatcher::with_default(&self.0.subscriber, || open.end(status, duration_ms));
    }
}

impl OpenSpans {
    fn end(self, status: RunStatus, duration_ms: Option<f64>) {
        let Self { root, nodes, limit, skipped, missed } = self;
        for node in nodes.into_values() {
            node.end_as("given_up", None, None);
            limit.release();
        }
        root.span.record("status", status.as_str());
        for (name, count) in [("skipped", skipped), ("spans_missed", missed)] {
            if count > 0 {
                root.span.record(name, count);
            }
        }
        if status == RunStatus::Failed {
            root.span.record("otel.status_code", "ERROR");
        }
        root.end(duration_ms);
        limit.release();
    }

    fn on_node_event(&mut self, unit: &Text, event: &Event) {
        match &event.what {
            EventKind::NodeStarted => self.start_node(unit, event.attempt),
            EventKind::NodeFinished { duration_ms } => {
                self.end_node(unit, "finished", None, Some(*duration_ms));
            }
            EventKind::NodeFailed { kind, code, .. } => {
                // A cycle whose condition failed, or a rejected node, has no start event.
                if !self.nodes.contains_key(unit) {
                    self.start_node(unit, event.attempt);
                }
                self.end_node(unit, "failed", Some((*kind, code)), None);
            }
            EventKind::NodeRetrying { .. } => self.end_node(unit, "retried", None, None),
            EventKind::NodeSuspended { .. } => self.end_node(unit, "suspended", None, None),
            EventKind::NodeSkipped => self.skipped += 1,
            _ => {}
        }
    }

    fn start_node(&mut self, unit: &Text, attempt: Option<u32>) {
        if !self.limit.acquire() {
            self.missed += 1;
            return;
        }
        // A nested unit becomes a child of its enclosing node, if that node is running.
        let enclosing = unit.rsplit_once('/').and_then(|(enclosing, _)| self.nodes.get(enclosing));
        let parent = enclosing.unwrap_or(&self.root).span.id();
        let span = debug_span!(
            target: NODES, parent: parent, "node", otel.name = span_name(unit).as_str(), unit = unit.as_str(),
            attempt = attempt, outcome = Empty, duration_ms = Empty, error.kind = Empty, error.type = Empty,
            otel.status_code = Empty,
        );
        if span.is_disabled() || self.nodes.insert(unit.clone(), TimedSpan::new(span)).is_some() {
            self.limit.release();
        }
    }

    fn end_node(
        &mut self,
        unit: &Text,
        outcome: &str,
        failure: Option<(ErrorKind, &str)>,
        duration_ms: Option<f64>,
    ) {
        let Some(node) = self.nodes.remove(unit) else { return };
        node.end_as(outcome, failure, duration_ms);
        self.limit.release();
    }
}

/// Returns the span name of a unit. It is the same for all iterations and items, so that they can be compared.
#[must_use]
pub fn span_name(unit: &str) -> String {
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
