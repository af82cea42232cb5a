//! The public handles to a run, used to observe, cancel, suspend, signal and await it.

use std::{
    future::{Future, IntoFuture},
    pin::Pin,
    sync::Arc,
    task::{Context as Task, Poll},
};

use kailash_core::{Error, IntoValue, RunId, Text, exec::Timestamp, node::BoxFuture};
use tokio::task::JoinHandle;

use super::{Events, Outcome, Permit, Run, RunError, lifecycle::run_to_end};
use crate::journal::{EndRecorder, RunSignal};

/// A run that is ready to start. The caller drives it by awaiting it, or spawns it.
pub struct Prepared {
    run: Arc<Run>,
    events: Option<Events>,
    driver: PreparedDriver,
}

/// What drives a prepared run.
enum PreparedDriver {
    /// The runtime, once the run has its permit.
    Runtime { admission: Option<BoxFuture<'static, Permit>> },
    /// A host, which also records the start and the end.
    Host(BoxFuture<'static, Outcome>),
}

impl Prepared {
    pub(super) fn new(
        run: Arc<Run>,
        events: Option<Events>,
        admission: Option<BoxFuture<'static, Permit>>,
    ) -> Self {
        Self { run, events, driver: PreparedDriver::Runtime { admission } }
    }

    /// Returns the run of `control`, which `future` drives to its end.
    #[doc(hidden)]
    #[must_use]
    pub fn of_host(control: RunControl, events: Option<Events>, future: BoxFuture<'static, Outcome>) -> Self {
        Self { run: control.0, events, driver: PreparedDriver::Host(future) }
    }

    /// Returns the id of the run.
    #[must_use]
    pub fn id(&self) -> RunId {
        self.run.shared.run
    }

    /// Takes the run's events from its start, if they were requested. Later calls return `None`.
    pub fn events(&mut self) -> Option<Events> {
        self.events.take()
    }

    /// Returns a handle that can cancel and signal the run.
    #[must_use]
    pub fn control(&self) -> RunControl {
        RunControl(Arc::clone(&self.run))
    }

    /// Has `recorder` store the end of the run, which then leaves the journal. Only the first call has an effect.
    pub fn end_with(&mut self, recorder: Arc<dyn EndRecorder>) {
        self.run.shared.end_recorder.get_or_init(|| recorder);
    }

    /// Drives the run to its end. Dropping the future abandons the run, and compensates nothing.
    pub async fn drive(self) -> Outcome {
        match self.driver {
            PreparedDriver::Runtime { admission } => run_to_end(&self.run, admission).await,
            PreparedDriver::Host(future) => future.await,
        }
    }

    /// Spawns the run as a task on the tokio executor that it was prepared on.
    #[must_use]
    pub fn start(mut self) -> RunHandle {
        let control = self.control();
        let events = self.events();
        let task = control.0.shared.tokio.spawn(self.drive());
        RunHandle { control, events, task }
    }
}

/// A handle to observe, cancel and await a started run. Dropping the handle does not stop the run.
pub struct RunHandle {
    control: RunControl,
    events: Option<Events>,
    task: JoinHandle<Outcome>,
}

impl RunHandle {
    /// Returns the id of the run.
    #[must_use]
    pub fn id(&self) -> RunId {
        self.control.id()
    }

    /// Takes the run's events from its start. Later calls return `None`.
    pub fn events(&mut self) -> Option<Events> {
        self.events.take()
    }

    /// Cancels the run, as [`RunControl::cancel`] does.
    pub fn cancel(&self) {
        self.control.cancel();
    }

    /// Returns a handle that can cancel and signal the run while this handle is awaited.
    #[must_use]
    pub fn control(&self) -> RunControl {
        self.control.clone()
    }
}

/// A cloneable handle that controls a running run from other tasks.
#[derive(Clone)]
pub struct RunControl(Arc<Run>);

impl RunControl {
    /// Returns the id of the run.
    #[must_use]
    pub fn id(&self) -> RunId {
        self.0.shared.run
    }

    /// Returns the start time in the run's journal, or `None` without a journal.
    #[must_use]
    pub fn began(&self) -> Option<Timestamp> {
        self.0.shared.started_at
    }

    /// Returns the end time in the run's journal, or `None` without a journal or before the end.
    #[must_use]
    pub fn ended(&self) -> Option<Timestamp> {
        self.0.shared.ended_at.get().copied()
    }

    /// Cancels the run, and returns immediately. The run abandons the nodes outside its sagas. Each saga that has begun
    /// awaits its action in flight and compensates, and then the run ends.
    pub fn cancel(&self) {
        self.0.shared.cancel();
    }

    /// Stops the run at once, and returns immediately. The run abandons all nodes in flight, and its sagas compensate
    /// nothing more.
    pub fn terminate(&self) {
        self.0.shared.terminate();
    }

    /// Waits until it is durable that the run compensates its sagas and ends. For other runs, it never returns.
    #[doc(hidden)]
    pub async fn interruption_recorded(&self) {
        self.0.interruption_recorded().await;
    }

    /// Suspends the run gracefully. Units in flight finish, no further unit starts, and the run ends with
    /// [`RunError::Suspended`] so that it can be resumed.
    ///
    /// # Errors
    /// Kind `Invalid`, code `journal.none`, for a run without a journal.
    pub fn suspend(&self) -> Result<(), Error> {
        self.0.request_suspend()
    }

    /// Stops driving the run because another driver took it over. `error` reports that with the code
    /// [`kailash_core::exec::TAKEN_OVER`]. Units in flight are abandoned, and the run ends with [`RunError::Lost`]. No
    /// end record is written to its journal.
    pub fn give_up(&self, error: Error) {
        self.0.give_up(error);
    }

    /// Waits until all records of the run so far are durable. Returns immediately without a journal.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `journal.broken`, if the journal accepts no more records.
    pub async fn recorded(&self) -> Result<(), Error> {
        self.0.recorded().await
    }

    /// Sends a signal to a node that waits for `name` now or later. With a journal, the signal is durable when this
    /// returns.
    ///
    /// # Errors
    /// Kind `Conflict`, code `run.over`, if the run has ended or is suspended; kind `Limit`, code `run.signals`, if the
    /// signal buffer is full; the error of [`IntoValue::into_value`].
    pub async fn signal<M>(&self, name: impl Into<Text>, value: impl IntoValue<M>) -> Result<(), Error> {
        let signal = RunSignal::new(name, value.into_value()?);
        self.send(signal).await
    }

    /// Like [`RunControl::signal`], for a signal that may have an idempotency key.
    ///
    /// # Errors
    /// As [`RunControl::signal`]; kind `Conflict`, code `signal.key`, if the key belongs to another name or value.
    pub async fn send(&self, signal: RunSignal) -> Result<(), Error> {
        self.0.signal(signal).await
    }
}

impl IntoFuture for RunHandle {
    type Output = Outcome;
    type IntoFuture = RunCompletion;

    fn into_future(self) -> RunCompletion {
        RunCompletion { run: self.control.id(), task: self.task }
    }
}

/// A future that resolves to the outcome of a started run.
pub struct RunCompletion {
    run: RunId,
    task: JoinHandle<Outcome>,
}

impl Future for RunCompletion {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<Outcome> {
        let run = self.run;
        let joined = Pin::new(&mut self.task).poll(task);
        joined.map(|joined| {
            joined.unwrap_or_else(|error| {
                let error = Error::internal(format!("the run's task failed: {error}"));
                Err(RunError::Lost { run, error })
            })
        })
    }
}
