//! The distributed runtime: a driver sends node bodies to workers over Redis Streams.
//!
//! The driver owns the schedule, the policies and the journal.
//!
//! ```text
//! driver                                        Redis                            worker
//! RemoteBody ──call──> TaskDispatcher ──XADD──> queue:NAME ──XREADGROUP──> fetch ──> run the body
//!     ^                     ^                                                            │
//!     └──────outcome────────┴──XREAD── replies:DRIVER <──script: check lease, ack, reply─┘
//! ```
//! A task is self-contained: it carries the type, config and inputs of its node. A worker holds it under a lease that
//! it renews. If the worker is lost, another worker reclaims the task. Only the current holder can reply.

mod attach;
pub(crate) mod broker;
mod calls;
mod chain;
mod fleet;
mod format;
mod remote_body;
mod reply_reader;
mod runtime;
mod submit;
mod warmup;
mod wire;
mod worker;
mod worker_registry;

pub use attach::{AttachedRun, FinishedRun};
pub use fleet::{DeadLetter, Fleet, PriorityState, QueueState, RateLimit, WorkerInfo};
#[cfg(feature = "testing")]
pub use format::override_format;
pub use runtime::{DistributedRuntime, Route};
pub use worker::{Queue, QueueWork, Worker, WorkerProfile, WorkerSettings, WorkerStats};
