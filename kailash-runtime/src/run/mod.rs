//! Runs: one driver over the scheduler, shared by the runtimes.

mod asleep;
mod attempt;
mod body;
mod cycle_timeout;
mod drive;
mod engine;
mod error;
mod events;
mod execute;
mod flying;
mod handle;
mod journaling;
mod lane;
mod line;
mod links;
mod pipeline;
mod pump;
mod results;
mod settings;
mod shared;
mod start;
mod stream_warnings;
mod suspending;
mod telling;
mod timer_clock;
mod warming;

pub(crate) use attempt::{chance, timed_out};
#[cfg(feature = "redis")]
pub(crate) use body::Flight;
pub(crate) use body::{guarded, no_suspension};
pub(crate) use drive::{End, Run};
pub(crate) use engine::{Compute, Engine};
pub use error::{NodeError, RunError, Unfinished};
pub use events::{Events, Hook};
pub use execute::Outcome;
pub(crate) use execute::{begin, execute, execute_blocking, resume};
pub use handle::{Prepared, RunControl, RunHandle};
#[cfg(feature = "redis")]
pub(crate) use lane::Lane;
pub use results::{NodeStatus, Results};
pub use settings::{Keep, Settings};
pub use start::{Permit, Start};
pub(crate) use stream_warnings::report_end;
pub use timer_clock::{ClockReading, SteadyTime, TimerClock};
pub use warming::Readiness;
pub(crate) use warming::warm;
