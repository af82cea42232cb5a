//! Executes runs: one driver on top of the scheduler, shared by all runtimes.
//!
//! `lifecycle` prepares a run and `driver` loops until it stops. In each step, `dispatch` takes ready units from the
//! scheduler and runs them inline, on the compute pool or as futures. `attempt` adds retries, timeouts and circuit
//! breakers, and `journaling` persists the outcomes. `compensation` lets the sagas of an ending run undo their steps.

mod attempt;
mod body_guard;
mod compensation;
mod cycle_timeout;
mod deadlines;
mod dispatch;
mod driver;
mod emit_events;
mod engine;
mod error;
mod event_channel;
mod events;
mod handle;
mod in_flight;
mod journaling;
mod lifecycle;
mod pipeline;
mod pipeline_links;
mod pipeline_nodes;
mod read;
mod results;
mod settings;
mod shared_state;
pub mod spans;
mod start_options;
mod stream_warnings;
mod suspend_wake;
mod suspended;
mod timeout_pool;
mod timer_clock;
mod warmup;
mod warning_log;

pub(crate) use attempt::{in_doubt_error, jitter, limit_retry, timeout_error};
#[cfg(feature = "redis")]
pub(crate) use body_guard::BodyFuture;
pub(crate) use body_guard::{call_body, call_body_with_items, cannot_suspend_error, catch_panic};
pub(crate) use driver::{Run, StopReason};
pub(crate) use engine::{ComputeMode, Engine};
pub use error::{NodeError, RunError, Unfinished};
pub use events::{Events, Hook};
pub use handle::{Prepared, RunControl, RunHandle};
pub use lifecycle::Outcome;
pub(crate) use lifecycle::{execute, execute_blocking, prepare_new, prepare_resumed};
pub use results::{NodeStatus, Results};
pub use settings::{OutputRetention, Settings};
pub use start_options::{Permit, StartOptions};
pub(crate) use stream_warnings::report_deferred_warning;
#[cfg(feature = "redis")]
pub(crate) use timeout_pool::TimeoutPool;
pub use timer_clock::{ClockReading, SteadyTime, TimerClock};
#[cfg(feature = "redis")]
pub(crate) use warmup::WARMUP_TIMEOUT;
pub(crate) use warmup::{WarmupScope, run_warmups, warm};
pub use warning_log::NodeWarning;
pub(crate) use warning_log::WarningLog;
