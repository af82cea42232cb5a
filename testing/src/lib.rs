//! Tests of workflows: faked nodes, failures on demand, a clock that jumps over waits, and snapshots of whole runs.
//!
//! Programs use this crate as `kailash::testing`, and start at [`WorkflowTest`]. The hidden modules serve the commands
//! that test and replay flows, and may change.
//!
//! ```text
//! WorkflowTest ──plan──> a probe around each body ──run on the test clock──> TestRun
//!                        ├─ a fake replaces the body                         results, calls, snapshot
//!                        └─ a real body stops the clock while it works
//! ```

mod behavior;
mod clock;
mod environment;
mod fake_body;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod flow_test;
#[cfg(feature = "cli")]
mod item_budget;
#[cfg(feature = "cli")]
mod item_times;
mod node_index;
mod probe;
mod real_body;
#[doc(hidden)]
pub mod render;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod replay;
mod snapshot;
mod test_run;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod trial;
mod workflow_test;

pub use test_run::TestRun;
pub use workflow_test::WorkflowTest;
