//! Spans of runs, nodes, and of what is done for other processes, for whoever subscribes to `tracing`, and their way to an
//! OTLP collector.
//!
//! ```text
//! event ──hook──> Spans ──> run   (kailash::run)   run id, workflow, status
//!                             └──> node (kailash::node)  unit, attempt, duration, outcome
//! other host                          ├──> peer (kailash::peer)  what was asked for, duration, outcome
//! worker                              └──> task (kailash::task)  unit, attempt, queue, duration, outcome
//! ```

mod answers;
#[cfg(feature = "otlp")]
mod export;
mod links;
mod spans;
#[cfg(test)]
mod tests;

pub use answers::{PEERS, TASKS};
#[cfg(feature = "otlp")]
pub use export::{Exporter, export};
#[cfg(feature = "otlp")]
pub(super) use export::{resource, signal_url};
pub use kailash_core::TraceParent;
pub use spans::{NODES, RUNS, Spans};

/// A hook that logs every event of a run; none unless the level TRACE is on for `kailash::event`.
#[must_use]
pub fn log_hook() -> Option<kailash_runtime::Hook> {
    let log = |event: &kailash_core::Event| {
        let unit = event.unit.as_deref();
        tracing::trace!(target: "kailash::event", run = %event.run, unit, attempt = event.attempt, what = ?event.what);
    };
    tracing::enabled!(target: "kailash::event", tracing::Level::TRACE).then(|| std::sync::Arc::new(log) as _)
}
