//! Plans and runs workflows: one pure scheduler and one driver, shared by all runtimes.
//!
//! ```text
//! Workflow ──plan──> Plan ──schedule──> Schedule (pure) <──drive──> bodies ──> Results
//!                     shared by runs     one per run
//! ```

mod deprecated;
#[cfg(feature = "redis")]
mod distributed;
mod flow;
mod journal;
mod plan;
mod run;
mod runtime;
mod schedule;
mod system;
#[doc(hidden)]
pub mod task;
#[cfg(feature = "testing")]
pub mod testing;
mod trace;

#[cfg(feature = "redis")]
pub use distributed::{
    AttachedRun, DeadLetter, DistributedRuntime, FinishedRun, Fleet, PriorityState, Queue, QueueState,
    QueueWork, RateLimit, Route, Worker, WorkerInfo, WorkerSettings, WorkerStats,
};
pub use flow::{
    Flow, FlowCompletion, FlowControl, FlowFolder, FlowRuntime, ItemAges, ItemHold, LinkTransport, NodeStats,
    PeerConnector, standby,
};
#[cfg(feature = "isolated")]
pub use flow::{FlowPart, IsolatedControl, IsolatedFlow, IsolatedRuntime, SocketFolder};
#[cfg(feature = "redis")]
pub use flow::{RedisListener, RedisSockets};
pub use journal::{
    EndRecorder, HistoryEntry, Journal, JournaledRun, LastRecord, ResumeCondition, RunEnd, RunEnding,
    SalvageOutcome, Salvaged, Summary, TimedHistoryEntry, TimelineEntry,
};
pub use plan::Plan;
#[doc(hidden)]
pub use run::spans;
pub use run::{
    ClockReading, Events, Hook, NodeError, NodeStatus, Outcome, OutputRetention, Permit, Prepared, Results,
    RunControl, RunError, RunHandle, Settings, StartOptions, SteadyTime, TimerClock, Unfinished,
    WarmupReport,
};
#[cfg(feature = "parallel")]
pub use runtime::ParallelRuntime;
pub use runtime::{LocalRuntime, Runtime, runtime_by_name};
pub use system::{IntoItems, IntoSinkResult, Linker, NodeRef, System};
pub use trace::{Tracer, Work};

#[doc(hidden)]
pub use crate::deprecated::root::*;
