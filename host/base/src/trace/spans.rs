//! Holds the spans of a host's runs, so that they get remote parents and can be named to workers and peers.
//!
//! The runtime's [`RunSpans`] turns events into spans. Hooks are called synchronously, so a span starts and ends at the
//! time of its events. If a run's span is disabled, nothing is stored for the run.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use kailash_core::{Event, RunId, TraceParent, event::EventKind, locks::MutexExt, node::Context};
use kailash_runtime::{
    Hook,
    spans::{RUNS, RunSpans, SpanLimit},
};
use tracing::{Span, level_filters::LevelFilter};

use super::propagation;

/// Creates the spans of a host. Clones share them.
#[derive(Clone, Default)]
pub struct Spans(Arc<Inner>);

impl std::fmt::Debug for Spans {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Spans")
    }
}

#[derive(Default)]
struct Inner {
    /// While no span is open, an event costs one atomic load.
    limit: Arc<SpanLimit>,
    runs: Mutex<HashMap<RunId, RunSpans>>,
    /// The remote parents of runs that have not started yet.
    parents: Mutex<HashMap<RunId, TraceParent>>,
}

impl Spans {
    #[cfg(test)]
    pub(super) fn with_limit(limit: usize) -> Self {
        Self(Arc::new(Inner { limit: Arc::new(SpanLimit::new(limit)), ..Inner::default() }))
    }

    /// Returns the runtime hook that turns events into spans.
    pub fn hook(&self) -> Hook {
        let this = self.clone();
        Arc::new(move |event| this.on_event(event))
    }

    /// Sets the remote parent of a run that has not started. Stores nothing if spans are disabled.
    pub fn set_parent(&self, run: RunId, parent: TraceParent) {
        if LevelFilter::current() >= LevelFilter::DEBUG {
            self.0.parents.locked().insert(run, parent);
        }
    }

    /// Removes the parent of a run that will not start.
    pub fn clear_parent(&self, run: RunId) {
        self.0.parents.locked().remove(&run);
    }

    /// Returns the trace context of the attempt that `cx` belongs to, or `None` if its span is not exported.
    #[must_use]
    pub fn span_of(&self, cx: &Context) -> Option<TraceParent> {
        if self.0.limit.open() == 0 {
            return None;
        }
        let unit = cx.unit();
        propagation::trace_parent_of(&self.of_run(unit.run)?.node(&unit.to_string())?)
    }

    /// Returns the spans of a run that is traced and has not ended.
    pub(super) fn of_run(&self, run: RunId) -> Option<RunSpans> {
        if self.0.limit.open() == 0 { None } else { self.0.runs.locked().get(&run).cloned() }
    }

    fn on_event(&self, event: &Event) {
        let spans = match &event.what {
            EventKind::RunStarted { workflow, nodes } | EventKind::RunResumed { workflow, nodes } => {
                return self.start_run(event.run, workflow, *nodes);
            }
            // The runtime may have ended the spans already, so their count says nothing here.
            EventKind::RunFinished { .. } | EventKind::RunSuspended { .. } => {
                self.0.runs.locked().remove(&event.run)
            }
            _ => self.of_run(event.run),
        };
        if let Some(spans) = spans {
            spans.on_event(event);
        }
    }

    fn start_run(&self, id: RunId, workflow: &str, nodes: usize) {
        let parent = self.0.parents.locked().remove(&id);
        let adopt = |span: &Span| {
            if let Some(parent) = parent {
                span.record("trace_id", format!("{:032x}", parent.trace));
                propagation::set_remote_parent(span, parent);
            }
        };
        // A runtime that has this hook without this tracer has made the span itself.
        let current = Span::current();
        if current.metadata().is_some_and(|metadata| metadata.target() == RUNS) {
            return adopt(&current);
        }
        if let Some(spans) = RunSpans::start(id, (workflow, nodes), None, &self.0.limit, adopt) {
            self.0.runs.locked().insert(id, spans);
        }
    }

    pub(super) fn acquire_slot(&self) -> bool {
        self.0.limit.acquire()
    }

    pub(super) fn release_slot(&self) {
        self.0.limit.release();
    }

    #[cfg(test)]
    pub(super) fn counts(&self) -> (usize, usize, usize) {
        let parents = self.0.parents.locked().len();
        (self.0.limit.open(), self.0.runs.locked().len(), parents)
    }
}
