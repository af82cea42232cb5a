//! The `tracing` spans of runs and nodes. Public only for the host, which adds remote parents and export.
//!
//! ```text
//! the caller's span
//!   └─> run (kailash::run)          run id, workflow, status
//!         └─> node (kailash::node)  unit, attempt, outcome; entered while the body runs
//! ```
//! The events of a run start and end its spans. A span holds only names, ids, codes and times; messages are omitted,
//! because they may quote a value.

mod context;
mod limit;
mod run_spans;
mod timed_span;

pub(crate) use context::{current_span, in_span, instrumented};
pub use limit::SpanLimit;
pub use run_spans::{NODES, RUNS, RunSpans, span_name};
pub use timed_span::TimedSpan;
