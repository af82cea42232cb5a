//! The lifecycle of an edge host, as a pure state machine.
//!
//! ```text
//! initialized ──warm──> warming ──ready──> active ──drain──> draining ──drained──> terminated
//!                          │  ^               │                  │                     ^
//!                          └──┴───── fail ────┴────── fail ──────┴─────────────────────┘
//! ```
//! An active host admits work, and a draining host finishes the work in flight. Termination is final: a restarted host
//! is a new instance.

mod machine;
mod state;

pub use machine::{Lifecycle, LifecycleError};
pub use state::{Signal, State};
