//! The scheduler: a pure state machine over dense arrays that turns completions into ready units.
//!
//! It uses no clock, thread or future.
//!
//! ```text
//!            next()                     complete(unit, outputs)
//! ready ──────────────> driver runs it ──────────────────────────> slots ─┐
//!   ^                                                                     │
//!   └── a successor whose last predecessor is done or skipped <───────────┘
//! ```
//! A cycle, a nested workflow or a foreach opens *frames*: separate arrays for each iteration or item. Frame numbers
//! are never reused, so that a late result is discarded.
//!
//! `next` returns one unit at a time. A batch is whatever happens under one lock of the driver, which
//! measures the same as a batch API and is simpler.

mod cycle_limits;
mod cycles;
mod failed_inputs;
mod frame;
mod gather;
mod inspection;
mod interruption;
mod pipeline;
mod scopes;
mod state;
#[cfg(all(test, feature = "testing"))]
mod tests;
mod value_limit;

pub(crate) use cycle_limits::{TimeCheck, TimedCycleEvent};
pub(crate) use frame::{FrameLineage, MemberStatus};
pub(crate) use inspection::Fingerprint;
pub(crate) use interruption::{Interruption, Verdict, leaves_effects};
pub(crate) use state::{
    RETRY_CHANGED, ReadyUnit, Schedule, SchedulerEvent, SuspendedAttempt, UnitFailure, too_many_outputs_error,
};
pub(crate) use value_limit::{MAX_REPETITION, REPETITION_CHECK_BYTES};
