//! Test support: a harness that runs a single node, a simulated disk, and conformance suites for the runtime
//! interfaces.
//!
//! A suite is a list of named checks. Each check panics with a description of the violated rule. Run them all at once,
//! or each as a separate test:
//!
//! ```
//! use std::sync::Arc;
//! use kailash_core::{exec::MemoryRunLog, testing::run_log};
//!
//! for (name, check) in run_log::CHECKS {
//!     println!("{name}");
//!     pollster::block_on(check(Arc::new(MemoryRunLog::default())));
//! }
//! ```

#[expect(clippy::expect_used, reason = "a check panics with the violated rule")]
pub mod artifact_store;
#[expect(clippy::expect_used, reason = "a check panics with the violated rule")]
pub mod blob_store;
mod checks;
#[expect(clippy::expect_used, reason = "a check panics with the violated rule")]
pub mod clock;
mod disk;
#[expect(clippy::expect_used, reason = "a check panics with the violated rule")]
pub mod lease;
mod node;
mod ports;
#[expect(clippy::expect_used, reason = "a check panics with the violated rule")]
pub mod run_log;

pub use checks::{Check, CheckFuture};
pub use disk::SimulatedDisk;
pub use node::{NodeTest, StreamOutput};
#[doc(hidden)]
pub use ports::reserve_address;
