//! Options for starting or resuming a run.

use std::any::Any;

use kailash_core::{
    Map, RunId,
    exec::{Priority, Timestamp},
    node::BoxFuture,
};

use crate::{CarriedResults, RunSignal};

/// Options for starting or resuming a run.
#[derive(Default)]
pub struct StartOptions {
    /// The id of the run; generated if `None`. A resumed run keeps its id.
    pub id: Option<RunId>,
    /// Labels that are stored in the journal and returned by [`JournaledRun::labels`](crate::JournaledRun::labels).
    pub labels: Map,
    /// The priority of the run's nodes in worker queues. A resumed run keeps its priority.
    pub priority: Priority,
    /// Whether the run's events are buffered for [`RunHandle::events`](crate::RunHandle::events).
    pub listened: bool,
    /// A signal that is delivered before any unit runs, for a run that resumes because of it.
    pub signal: Option<RunSignal>,
    /// A future that the run awaits before it does anything except write its first journal record. The resulting permit
    /// is dropped when the run ends. Use it to limit the number of concurrent runs.
    pub admission: Option<BoxFuture<'static, Permit>>,
    /// The time that the run is for, which `now()` yields; by default its start. A resumed run keeps its time.
    pub logical_time: Option<Timestamp>,
    /// The results of an earlier run, which make this one its retry. It needs a journal.
    pub carried: Option<CarriedResults>,
    /// Whether the run waits in memory although [`Settings::park`](crate::Settings::park) is set.
    #[doc(hidden)]
    pub waits_in_memory: bool,
    /// Whether the timeout also runs while the run is suspended, because its caller waits all that time.
    #[doc(hidden)]
    pub has_waiting_caller: bool,
    /// Whether the task of the caller drives the run. Its own timeout can only fire while no body blocks that task.
    #[doc(hidden)]
    pub is_on_callers_task: bool,
}

/// The permit that an admission future returns.
pub type Permit = Box<dyn Any + Send>;

impl StartOptions {
    /// Returns the default options with the event stream enabled.
    #[must_use]
    pub fn with_events() -> Self {
        Self { listened: true, ..Self::default() }
    }
}
