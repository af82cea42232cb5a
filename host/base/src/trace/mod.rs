//! Creates `tracing` spans for runs, nodes, peer requests and worker tasks, and exports them to an OTLP collector.
//!
//! ```text
//! event ──hook──> Spans ──> run   (kailash::run)   run id, workflow, status
//!                             └──> node (kailash::node)  unit, attempt, duration, outcome
//! other host                          ├──> peer (kailash::peer)  operation, duration, outcome
//! worker                              └──> task (kailash::task)  unit, attempt, queue, duration, outcome
//! ```

#[cfg(feature = "otlp")]
mod export;
mod propagation;
mod remote_spans;
mod spans;
#[cfg(test)]
mod tests;

#[cfg(feature = "otlp")]
pub use export::{Exporter, export};
#[cfg(feature = "otlp")]
pub(crate) use export::{resource, signal_url};
pub use kailash_core::TraceParent;
#[doc(inline)]
pub use kailash_runtime::spans::{NODES, RUNS};
pub use remote_spans::{PEERS, TASKS};
pub use spans::Spans;

/// Returns a hook that logs every event of a run, or `None` unless the level TRACE is enabled for `kailash::event`.
#[must_use]
pub fn log_hook() -> Option<kailash_runtime::Hook> {
    let log = |event: &kailash_core::Event| {
        let unit = event.unit.as_deref();
        tracing::trace!(target: "kailash::event", run = %event.run, unit, attempt = event.attempt, what = ?event.what);
    };
    tracing::enabled!(target: "kailash::event", tracing::Level::TRACE).then(|| std::sync::Arc::new(log) as _)
}
