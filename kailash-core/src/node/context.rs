//! What a body may ask of the run it is part of.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_channel::oneshot;

use crate::{
    Error, ErrorKind, Result, UnitId,
    event::What,
    exec::{Clock, Monotonic, Priority},
};

/// A unit of work in the numbering of its run: the frame of its scope and its place there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnitKey {
    /// The frame.
    pub frame: u32,
    /// The node in the frame's scope.
    pub node: u32,
}

/// What a runtime offers to the bodies of one run.
pub trait RunScope: Send + Sync {
    /// The full id of a unit.
    fn unit_id(&self, unit: UnitKey) -> UnitId;
    /// Whether the run was asked to stop.
    fn is_cancelled(&self) -> bool;
    /// The clock.
    fn clock(&self) -> &dyn Clock;
    /// How urgent the run is.
    fn priority(&self) -> Priority {
        Priority::default()
    }
    /// The memory that the values of the run may take, in bytes.
    fn max_value_bytes(&self) -> u64 {
        crate::DEFAULT_MAX_VALUE_BYTES
    }
    /// See [`Context::is_behind_durable_link`].
    fn is_behind_durable_link(&self, _unit: UnitKey) -> bool {
        false
    }
    /// See [`Context::discards`].
    fn discards(&self, _unit: UnitKey, _output: &str) -> bool {
        false
    }
    /// Tells listeners, if there are any.
    fn emit(&self, unit: UnitKey, attempt: u32, what: What);
    /// Runs a job on a thread that may block.
    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>);
}

/// What a body may ask of the run it is part of. Everything else is a service.
#[derive(Clone)]
pub struct Context {
    run: Arc<dyn RunScope>,
    unit: UnitKey,
    attempt: u32,
    deadline: Option<Monotonic>,
    stream: Option<Arc<StreamProgress>>,
}

/// What a whole form has seen of a stream that it works on part by part.
#[derive(Debug, Default)]
pub struct StreamProgress {
    items: AtomicU64,
    settled: AtomicBool,
    warning: Mutex<Option<Error>>,
}

impl StreamProgress {
    /// Counts `more` items, and returns how many came before them.
    pub fn advance(&self, more: usize) -> u64 {
        self.items.fetch_add(more as u64, Ordering::Relaxed)
    }

    /// Whether what the node looks for in the stream was settled: found, or reported as absent.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.settled.load(Ordering::Relaxed)
    }

    /// Notes that it is settled.
    pub fn settle(&self) {
        self.settled.store(true, Ordering::Relaxed);
    }

    /// Sets the warning that the runtime logs if the stream ends unsettled. Only the first call counts.
    pub fn warn_at_end(&self, warning: impl FnOnce() -> Error) {
        self.warning.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_with(warning);
    }

    /// Takes the warning of a stream that has ended, unless it was settled; for runtimes.
    #[must_use]
    pub fn take_warning(&self) -> Option<Error> {
        self.warning.lock().unwrap_or_else(PoisonError::into_inner).take().filter(|_| !self.is_settled())
    }
}

impl Context {
    /// The context of one attempt at one unit; for runtimes.
    #[must_use]
    pub fn new(run: Arc<dyn RunScope>, unit: UnitKey, attempt: u32, deadline: Option<Monotonic>) -> Self {
        Self { run, unit, attempt, deadline, stream: None }
    }

    /// The same context for a whole form that gets a stream part by part; for runtimes.
    #[must_use]
    pub fn for_stream(mut self) -> Self {
        self.stream = Some(Arc::default());
        self
    }

    /// What the body has seen of its stream; `None` where it gets everything at once.
    #[must_use]
    pub fn stream(&self) -> Option<&StreamProgress> {
        self.stream.as_deref()
    }

    /// The same context turned to another unit; for runtimes.
    #[inline]
    pub fn turn_to(&mut self, unit: UnitKey, attempt: u32, deadline: Option<Monotonic>) {
        self.unit = unit;
        self.attempt = attempt;
        self.deadline = deadline;
    }

    /// The position of the first of `count` items that the body gets now: in its stream, or 0 where it gets everything at
    /// once.
    #[must_use]
    pub fn first_index(&self, count: usize) -> usize {
        self.stream().map_or(0, |stream| usize::try_from(stream.advance(count)).unwrap_or(usize::MAX))
    }

    /// The unit in its run's own numbering; for runtimes.
    #[must_use]
    pub fn key(&self) -> UnitKey {
        self.unit
    }

    /// How urgent the run is; for runtimes.
    #[must_use]
    pub fn priority(&self) -> Priority {
        self.run.priority()
    }

    /// The unit: run, node path, iteration and item.
    #[must_use]
    pub fn unit(&self) -> UnitId {
        self.run.unit_id(self.unit)
    }

    /// Which attempt this is, from 1. For messages: identity never depends on it.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// The time left until this attempt is given up, if there is a limit.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        self.deadline.map(|at| at.saturating_since(self.run.clock().monotonic()))
    }

    /// To be called now and then by long work: whether to go on.
    ///
    /// # Errors
    /// Kind `Cancelled` when the run was asked to stop, kind `Timeout` past the deadline.
    pub fn check(&self) -> Result<()> {
        if self.run.is_cancelled() {
            return Err(Error::new(ErrorKind::Cancelled, "run.cancelled", "the run was cancelled"));
        }
        if self.deadline().is_some_and(|left| left.is_zero()) {
            return Err(Error::new(ErrorKind::Timeout, "node.timeout", "the time limit passed"));
        }
        Ok(())
    }

    /// The memory that the values of the run may take, in bytes. The runtime checks outputs when the body returns. A body
    /// whose output can be many times its input checks earlier, with [`Context::check_value_bytes`].
    #[must_use]
    pub fn max_value_bytes(&self) -> u64 {
        self.run.max_value_bytes()
    }

    /// Checks that `bytes` of output fit the limit of the run; `subject` names them, such as "the joined rows".
    ///
    /// # Errors
    /// Kind `Limit`, code `value.memory`.
    pub fn check_value_bytes(&self, subject: &str, bytes: u64) -> Result<()> {
        let limit = self.max_value_bytes();
        if bytes <= limit { Ok(()) } else { Err(crate::Size::exceeded(subject, limit)) }
    }

    /// Whether the node takes items from a durable link of a flow, and is not on a cycle. A stage must then keep all that it
    /// holds in its [`state`](super::Stage::state).
    #[must_use]
    pub fn is_behind_durable_link(&self) -> bool {
        self.run.is_behind_durable_link(self.unit)
    }

    /// Whether values at `output` are dropped: in a flow, if no link carries them. A run keeps all outputs as its results.
    /// `output` is the name of an output, or of a field in it, such as `response.status_code`.
    ///
    /// A node that reports a failure in an output should return an error instead if that output is dropped.
    #[must_use]
    pub fn discards(&self, output: &str) -> bool {
        self.run.discards(self.unit, output)
    }

    /// The clock of the run.
    #[must_use]
    pub fn clock(&self) -> &dyn Clock {
        self.run.clock()
    }

    /// Tells whoever listens to the run; free when nobody does.
    pub fn emit(&self, what: What) {
        self.run.emit(self.unit, self.attempt, what);
    }

    /// Runs blocking I/O on a thread made for it and awaits its result.
    ///
    /// # Errors
    /// What `job` fails with; kind `Node`, code `node.panic`, if it panics.
    pub async fn blocking<T, F>(&self, job: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> Result<T> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        self.run.spawn_blocking(Box::new(move || {
            let result =
                catch_unwind(AssertUnwindSafe(job)).unwrap_or_else(|panic| Err(Error::panicked(&*panic)));
            // The receiver is gone only if the awaiting node was given up: nobody wants the result then.
            drop(sender.send(result));
        }));
        let gone =
            || Error::new(ErrorKind::Cancelled, "run.cancelled", "the executor ended before the job ran");
        receiver.await.unwrap_or_else(|_| Err(gone()))
    }

    /// A key that is the same for every attempt at this unit, for peers that can recognise a repeated request.
    #[must_use]
    pub fn idempotency_key(&self) -> String {
        self.unit().idempotency_key()
    }
}
