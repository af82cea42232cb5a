//! Interfaces that runs depend on (clock, journal, blobs, leases) and execution policies (retry, circuit breaker,
//! priority).

mod backoff;
mod blob;
mod breaker;
mod clock;
mod flow;
mod lease;
mod options;
mod priority;
mod run_log;
mod steady_time;

pub use backoff::{Backoff, Jitter, RetryPolicy};
#[doc(hidden)]
pub use backoff::{RetryDelays, jitter_of};
pub use blob::{BlobRef, BlobStore, MemoryBlobStore};
pub use breaker::{Admitted, Breaker, BreakerPolicy, BreakerState};
pub use clock::{Clock, ManualClock, Monotonic, SystemClock, Timestamp};
pub use flow::{DeadLetterLimit, Distinct, FlowOptions, Join, OnError, WhenFull};
pub use lease::{FencingToken, Grant, Lease, MemoryLease};
pub use options::{FailurePolicy, NodeOptions, capability_queue, check_queue};
pub use priority::{Priority, PriorityScheduler};
pub use run_log::{Entry, MemoryRunLog, RunLog, TAKEN_OVER, check_record};
pub use steady_time::{ClockReading, SteadyTime};
