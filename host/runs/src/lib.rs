//! What one host executes: its [`workflows`], their [`runs`] and [`flows`], and its membership in a [`cluster`].
//!
//! # Life of a submitted run
//!
//! 1. `runs/start.rs` checks the limits, and claims the idempotency key.
//! 2. A synchronous caller drives its run itself, and hands it to a task if the client disconnects. Other runs start
//!    as tasks. The run table records the outcome.
//! 3. A run that only waits leaves memory: the table keeps its wake-up time, and the journal the rest.
//!    `runs/resume.rs` resumes it, and `runs/backlog.rs` resumes runs gradually after a restart.
//! 4. On shutdown `runs/drain.rs` rejects new runs and waits. The remaining runs are suspended.

pub mod cluster;
pub mod flows;
pub mod runs;
pub mod workflows;
