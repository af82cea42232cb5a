//! The execution context of a body: cancellation, deadline, clock, events and blocking I/O.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_channel::oneshot;

use super::Upstream;
use crate::{
    Error, ErrorKind, MemoryBudget, Reservation, Result, RunId, Text, UnitId,
    event::EventKind,
    exec::{Clock, Monotonic, Priority, Timestamp},
};

/// The key of a unit within its run: the frame of its scope and its node index in that frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnitKey {
    /// The index of the frame.
    pub frame: u32,
    /// The index of the node in the frame's scope.
    pub node: u32,
}

/// The interface that a runtime provides to the bodies of one run.
pub trait RunScope: Send + Sync {
    /// Returns the full id of a unit.
    fn unit_id(&self, unit: UnitKey) -> UnitId;
    /// Returns whether the run was cancelled.
    fn is_cancelled(&self) -> bool;
    /// Returns whether a unit must stop. The units of a saga continue while their cancelled run compensates.
    fn is_unit_cancelled(&self, _unit: UnitKey) -> bool {
        self.is_cancelled()
    }
    /// Returns the clock of the run.
    fn clock(&self) -> &dyn Clock;
    /// See [`Context::logical_time`].
    fn logical_time(&self) -> Timestamp {
        self.clock().now()
    }
    /// Returns the priority of the run.
    fn priority(&self) -> Priority {
        Priority::default()
    }
    /// Returns the memory limit for the values of the run, in bytes.
    fn max_value_bytes(&self) -> u64 {
        crate::DEFAULT_MAX_VALUE_BYTES
    }
    /// Returns the budget that all nodes of the run share. By default, each reservation has the whole limit.
    fn memory_budget(&self) -> MemoryBudget {
        MemoryBudget::for_run(self.max_value_bytes())
    }
    /// See [`Context::is_behind_durable_link`].
    fn is_behind_durable_link(&self, _unit: UnitKey) -> bool {
        false
    }
    /// See [`Context::leads_to`].
    fn leads_to(&self, _unit: UnitKey, _type_name: &str) -> Option<bool> {
        None
    }
    /// See [`Context::idempotency_key`].
    fn idempotency_key(&self, unit: UnitKey) -> String {
        self.unit_id(unit).idempotency_key()
    }
    /// See [`Context::flow_start`].
    fn flow_start(&self) -> Option<RunId> {
        None
    }
    /// See [`Context::flow_name`].
    fn flow_name(&self) -> Option<Text> {
        None
    }
    /// See [`Context::is_unread`].
    fn is_unread(&self, _unit: UnitKey, _output: &str) -> bool {
        false
    }
    /// Emits an event to the listeners of the run, if there are any.
    fn emit(&self, unit: UnitKey, attempt: u32, kind: EventKind);
    /// See [`Context::warn`].
    fn warn(&self, _unit: UnitKey, _code: &str, _count: u64, _example: Box<dyn FnOnce() -> Error + '_>) {}
    /// See [`Context::report_connection`].
    fn report_connection(&self, _unit: UnitKey, _state: Result<(), &Error>) {}
    /// See [`Context::report_field`].
    fn report_field(&self, _unit: UnitKey, _state: Result<(), &Error>) {}
    /// See [`Context::print`].
    fn print(&self, _unit: UnitKey, _text: &str) {}
    /// Runs a job on a thread that may block.
    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>);
    /// Like [`spawn_blocking`](Self::spawn_blocking), and then calls the function that `job` returns. By then the thread
    /// holds no span of the run, so that function may let the run end.
    fn spawn_blocking_then(&self, job: Box<dyn FnOnce() -> Box<dyn FnOnce()> + Send>) {
        self.spawn_blocking(Box::new(move || job()()));
    }
}

/// A body's access to the run that it belongs to. Everything else is provided as a service.
#[derive(Clone)]
pub struct Context {
    run: Arc<dyn RunScope>,
    unit: UnitKey,
    attempt: u32,
    deadline: Option<Monotonic>,
    stream: Option<Arc<StreamProgress>>,
    upstream: Option<Arc<dyn Upstream>>,
    is_for_item: bool,
    fixed_time: Option<Timestamp>,
}

/// The progress of a whole-value body that processes a stream in batches.
#[derive(Debug, Default)]
pub struct StreamProgress {
    items: AtomicU64,
    settled: AtomicBool,
    warning: OnceLock<Error>,
    is_warning_taken: AtomicBool,
}

impl StreamProgress {
    /// Adds `count` items and returns the number of earlier items.
    pub fn advance(&self, count: usize) -> u64 {
        self.items.fetch_add(count as u64, Ordering::Relaxed)
    }

    /// Returns whether the node's check of the stream is settled, because it has found what it expects.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.settled.load(Ordering::Relaxed)
    }

    /// Marks the check as settled.
    pub fn settle(&self) {
        self.settled.store(true, Ordering::Relaxed);
    }

    /// Sets the warning that the runtime reports if the stream ends unsettled. Only the first call has an effect.
    pub fn warn_at_end(&self, warning: impl FnOnce() -> Error) {
        self.warning.get_or_init(warning);
    }

    /// Returns that warning once, unless the stream is settled.
    #[must_use]
    pub fn take_warning(&self) -> Option<Error> {
        let warning = self.warning.get().filter(|_| !self.is_settled())?;
        let was_taken = self.is_warning_taken.swap(true, Ordering::Relaxed);
        (!was_taken).then(|| warning.clone())
    }
}

impl Context {
    /// Creates the context of one attempt of one unit. For runtime implementations.
    #[must_use]
    pub fn new(run: Arc<dyn RunScope>, unit: UnitKey, attempt: u32, deadline: Option<Monotonic>) -> Self {
        Self {
            run,
            unit,
            attempt,
            deadline,
            stream: None,
            upstream: None,
            is_for_item: false,
            fixed_time: None,
        }
    }

    /// Adds stream progress, for a whole-value body that receives a stream in batches. For runtime implementations.
    #[must_use]
    pub fn for_stream(mut self) -> Self {
        self.stream = Some(Arc::default());
        self
    }

    /// Adds what a stage of a flow can see of the nodes before it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_upstream(mut self, upstream: Arc<dyn Upstream>) -> Self {
        self.upstream = Some(upstream);
        self
    }

    /// Returns what the stage can see of the nodes before it. In a run, it sees nothing.
    #[doc(hidden)]
    #[must_use]
    pub fn upstream(&self) -> Option<&dyn Upstream> {
        self.upstream.as_deref()
    }

    /// Marks the call of a node that works on items. For runtime implementations.
    #[must_use]
    pub fn for_item(mut self) -> Self {
        self.is_for_item = true;
        self
    }

    /// Returns the progress of the body's stream, or `None` if the body receives its whole input at once.
    #[must_use]
    pub fn stream(&self) -> Option<&StreamProgress> {
        self.stream.as_deref()
    }

    /// Reuses the context for another unit. For runtime implementations.
    #[inline]
    pub fn set_unit(&mut self, unit: UnitKey, attempt: u32, deadline: Option<Monotonic>) {
        self.unit = unit;
        self.attempt = attempt;
        self.deadline = deadline;
    }

    /// Fixes the [logical time](Self::logical_time), or releases it. For runtime implementations.
    pub fn fix_logical_time(&mut self, time: Option<Timestamp>) {
        self.fixed_time = time;
    }

    /// Advances the stream by `count` items and returns the index of the first of them. Returns 0 if the body receives
    /// its whole input at once.
    #[must_use]
    pub fn first_index(&self, count: usize) -> usize {
        self.stream().map_or(0, |stream| usize::try_from(stream.advance(count)).unwrap_or(usize::MAX))
    }

    /// Returns the key of the unit within its run. For runtime implementations.
    #[must_use]
    pub fn key(&self) -> UnitKey {
        self.unit
    }

    /// Returns the priority of the run. For runtime implementations.
    #[must_use]
    pub fn priority(&self) -> Priority {
        self.run.priority()
    }

    /// Returns the id of the unit: run, node path, iteration and item.
    #[must_use]
    pub fn unit(&self) -> UnitId {
        self.run.unit_id(self.unit)
    }

    /// Returns the attempt number, starting at 1. Use it in messages only: the identity of a unit never depends on it.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns the time until this attempt times out, if it has a timeout.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        self.deadline.map(|at| at.saturating_since(self.run.clock().monotonic()))
    }

    /// Checks for cancellation and timeout. Long-running work should call it regularly.
    ///
    /// # Errors
    /// Kind `Cancelled` if the run was cancelled, kind `Timeout` after the deadline.
    pub fn check(&self) -> Result<()> {
        if self.run.is_unit_cancelled(self.unit) {
            return Err(Error::new(ErrorKind::Cancelled, "run.cancelled", "the run was cancelled"));
        }
        if self.deadline().is_some_and(|remaining| remaining.is_zero()) {
            return Err(Error::new(ErrorKind::Timeout, "node.timeout", "the node timed out")
                .with_hint("raise `timeout_ms` of the node or of the workflow"));
        }
        Ok(())
    }

    /// Returns the memory limit for the values of the run, in bytes. The runtime checks the outputs when the body
    /// returns. A body whose output can be much larger than its input should check earlier, with
    /// [`Context::check_value_bytes`].
    #[must_use]
    pub fn max_value_bytes(&self) -> u64 {
        self.run.max_value_bytes()
    }

    /// Checks that `bytes` of output fit the memory limit of the run. `subject` names the output in the error, such as
    /// "the joined rows".
    ///
    /// # Errors
    /// Kind `Limit`, code `value.memory`.
    pub fn check_value_bytes(&self, subject: &str, bytes: u64) -> Result<()> {
        let limit = self.max_value_bytes();
        if bytes <= limit { Ok(()) } else { Err(self.run.memory_budget().exceeded(subject)) }
    }

    /// Returns an empty reservation in the memory budget of the run or the flow, for what the node holds while it works.
    /// `subject` names that in errors, such as "the open windows".
    #[must_use]
    pub fn reservation(&self, subject: &'static str) -> Reservation {
        self.run.memory_budget().reservation(subject)
    }

    /// Reserves `bytes` until the result is dropped. Call it before you allocate a buffer whose size an input decides.
    ///
    /// # Errors
    /// As [`Reservation::check`].
    pub fn reserve(&self, subject: &'static str, bytes: u64) -> Result<Reservation> {
        let mut reservation = self.reservation(subject);
        reservation.grow(bytes)?;
        Ok(reservation)
    }

    /// Returns whether this is a call in a run that has a timeout.
    pub(crate) fn is_in_timed_run(&self) -> bool {
        self.deadline.is_some() && self.flow_start().is_none()
    }

    /// Returns whether the node receives items from a durable link of a flow and is not on a cycle. A stage must then
    /// store all of its state in [`state`](super::Stage::state).
    #[must_use]
    pub fn is_behind_durable_link(&self) -> bool {
        self.run.is_behind_durable_link(self.unit)
    }

    /// Returns whether the links of a flow lead from this node to one of the type `type_name`, or `None` outside a flow.
    #[must_use]
    pub fn leads_to(&self, type_name: &str) -> Option<bool> {
        self.run.leads_to(self.unit, type_name)
    }

    /// Returns the id of this start of the flow, or `None` in a run. After a crash or a timeout, a flow repeats the last
    /// call of a node even if it has side effects, with the same [idempotency key](Self::idempotency_key).
    #[must_use]
    pub fn flow_start(&self) -> Option<RunId> {
        self.run.flow_start()
    }

    /// Returns the name of the flow, or `None` in a run. It is empty if the document has no name.
    #[must_use]
    pub fn flow_name(&self) -> Option<Text> {
        self.run.flow_name()
    }

    /// Returns whether the workflow does not read `output`, which names an output or a field in it, such as
    /// `response.status_code`. In a flow a link reads it, and in a run a connection or a declared output. Nothing reads
    /// the outputs of a node that a run calls for each item, so that an item fails as it does in a flow.
    ///
    /// A node that [reports](super::Spec::reports_in) a failure in an output returns an error instead if that is unread.
    #[must_use]
    pub fn is_unread(&self, output: &str) -> bool {
        self.is_for_item && self.flow_start().is_none() || self.run.is_unread(self.unit, output)
    }

    /// Returns whether the outputs of this call become results of a run.
    pub(super) fn has_results(&self) -> bool {
        !self.is_for_item && self.flow_start().is_none()
    }

    /// Returns the clock of the run.
    #[must_use]
    pub fn clock(&self) -> &dyn Clock {
        self.run.clock()
    }

    /// Returns the time for `now()` in expressions: the start of the run, also after it is resumed. In a flow it is the
    /// current time, and for a writer of files that of the first attempt at its batch.
    #[must_use]
    pub fn logical_time(&self) -> Timestamp {
        self.fixed_time.unwrap_or_else(|| self.run.logical_time())
    }

    /// Emits an event to the listeners of the run. It costs nothing if there are none.
    pub fn emit(&self, kind: EventKind) {
        self.run.emit(self.unit, self.attempt, kind);
    }

    /// Reports `count` cases of a fault in the data that does not fail the node. `example` describes one of them, and is
    /// called only if the runtime needs it.
    ///
    /// The runtime adds up the cases by node and `code`, and limits how often it logs them, so a body may call this for
    /// every item.
    pub fn warn(&self, code: &str, count: u64, example: impl FnOnce() -> Error) {
        if count > 0 {
            self.run.warn(self.unit, code, count, Box::new(example));
        }
    }

    /// Reports that the node is connected to its peer, or why it is not. A node that reconnects by itself calls this
    /// at each change, because the flow sees no failure. Runs ignore it.
    pub fn report_connection(&self, state: Result<(), &Error>) {
        self.run.report_connection(self.unit, state);
    }

    /// Reports that an item has had the field that the node needs, or that none has so far. A run fails for a list without
    /// it, but a flow cannot know what follows, so its node is failing until then.
    #[doc(hidden)]
    pub fn report_field(&self, state: Result<(), &Error>) {
        self.run.report_field(self.unit, state);
    }

    /// Adds `text` to what the node has printed. A journal keeps the end of that, with secrets masked.
    pub fn print(&self, text: &str) {
        self.run.print(self.unit, text);
    }

    /// Runs blocking I/O on a thread that may block, and awaits the result.
    ///
    /// # Errors
    /// The errors of `job`, or kind `Node` with code `node.panic` if it panics.
    pub async fn blocking<T, F>(&self, job: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> Result<T> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        self.run.spawn_blocking_then(Box::new(move || {
            let result =
                catch_unwind(AssertUnwindSafe(job)).unwrap_or_else(|panic| Err(Error::panicked(&*panic)));
            // Sending only fails if the awaiting node was cancelled, so the result is no longer needed.
            Box::new(move || drop(sender.send(result)))
        }));
        let executor_stopped =
            || Error::new(ErrorKind::Cancelled, "run.cancelled", "the executor shut down before the job ran");
        receiver.await.unwrap_or_else(|_| Err(executor_stopped()))
    }

    /// Returns a key that is the same for every attempt of this unit. Send it to services that deduplicate requests.
    #[must_use]
    pub fn idempotency_key(&self) -> String {
        self.run.idempotency_key(self.unit)
    }
}
