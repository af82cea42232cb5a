//! The loop that runs a source node: it pulls items and reopens the source after a failure.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result,
    exec::Clock,
    locks::MutexExt,
    node::{
        Backpressure, BoxFuture, Context, Emit, Item, Outputs, Progress, Source, SourceFactory, StageState,
    },
};
use tokio::{
    task::{coop::consume_budget, yield_now},
    time::{sleep, timeout},
};

use super::{
    error_handling::ErrorHandler,
    handover::ParkedBody,
    health::FirstPull,
    node_task::{NodeExit, NodeTask, catch_panic, elapsed},
    outbox::Outbox,
    reload::NodeReload,
    scope::{FlowPhase, FlowScope},
    source_scope::SourceScope,
    upstream::ReplicaProgress,
};
use crate::{
    flow::{
        links::batch_sizer::MAX_BATCH_ITEMS,
        storage::durable::{CheckpointWriter, PACING_PATIENCE},
    },
    plan::FlowMember,
};

/// How long an open source waits for the other nodes of a new version, and how often it looks. Its buffer fills meanwhile.
const START_PATIENCE: Duration = Duration::from_secs(2);
const START_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The number of items at which a flush does not wait for the sync interval. A broker sends only a few messages that are not
/// acknowledged, Mosquitto 20, and discards those that queue up behind them.
const MAX_UNACKNOWLEDGED: u64 = 16;

/// Why the pull loop exited.
enum PullExit {
    /// The source has no more items.
    Exhausted,
    /// The flow is stopping, or a reload is pending.
    Stopped,
    Failed(Error),
}

/// Runs a source, and opens it again after each failure.
pub(super) struct SourceLoop<'t> {
    task: &'t mut NodeTask,
    plan: &'t FlowMember,
    factory: &'t dyn SourceFactory,
    /// The number of failures since the last pull that has succeeded.
    attempt: u32,
}

impl<'t> SourceLoop<'t> {
    pub(super) fn new(task: &'t mut NodeTask, plan: &'t FlowMember, factory: &'t dyn SourceFactory) -> Self {
        Self { task, plan, factory, attempt: 0 }
    }

    /// Runs the source until it is exhausted or the flow stops.
    pub(super) async fn run(mut self) -> Result<NodeExit> {
        let flow = Arc::clone(&self.task.flow);
        loop {
            let Some((mut source, scope)) = self.take_or_open_source().await? else {
                return Ok(NodeExit::Paused(Outputs::default()));
            };
            // A source that cannot resume restarts from its first item.
            let can_resume = self.task.checkpoints.is_some() && source.state().is_some()
                || source.pressure() == Backpressure::Lossy;
            self.task.inbox.reload.set_allowed(can_resume);
            if self.task.is_starting && (self.plan.has_peer || source.loads_in_first_pull()) {
                self.task.errors.counters.peer.locked().first_pull = FirstPull::Connecting;
            } else {
                self.task.mark_started();
            }

            let emitted_before = self.task.errors.counters.emitted();
            let exit = self.pull_until_exit(&mut *source).await?;
            if matches!(exit, PullExit::Failed(_)) {
                self.task.errors.counters.peer.locked().first_pull = FirstPull::Over;
            } else {
                self.task.mark_started();
            }

            let is_stopped = matches!(exit, PullExit::Stopped) && !self.task.inbox.reload.is_pending();
            if is_stopped && flow.handover.keeps_open(&self.plan.id) {
                scope.detach();
                self.task.parked = Some(ParkedBody::Source(Mutex::new(source), scope));
                return Ok(NodeExit::Paused(Outputs::default()));
            }

            if self.task.checkpoints.is_none() && !matches!(exit, PullExit::Failed(_)) {
                self.task.parked = source.state().map(|position| ParkedBody::State(position.clone()));
            }
            let error = match exit {
                PullExit::Exhausted => {
                    if self.attempt > 0 {
                        self.task.errors.counters.record_success();
                    }
                    return self.finish_source(&mut *source).await.map(NodeExit::Finished);
                }
                PullExit::Stopped => {
                    // The source may acknowledge its last items to its peer.
                    self.task.flush().await?;
                    return self.finish_source(&mut *source).await.map(NodeExit::Paused);
                }
                PullExit::Failed(error) => error,
            };
            self.task.errors.counters.record_pull(Err(&error));
            self.task.outbox.truncate_uncommitted(0);
            let would_repeat_items = !can_resume && self.task.errors.counters.emitted() > emitted_before;
            if would_repeat_items || error.kind() == ErrorKind::Cancelled {
                return Err(error);
            }
            // The source may have failed in its flush, and only a new start of the flow opens the ledger again.
            self.task.is_on_disk()?;

            self.attempt += 1;
            tokio::select! {
                waited = self.task.wait_to_reopen(error, self.attempt) => waited?,
                () = flow.wait_for_phase(FlowPhase::Stopping) => return Ok(NodeExit::Paused(Outputs::default())),
            }
        }
    }

    /// Closes a source. What it stores meanwhile goes into the last checkpoint.
    async fn finish_source(&mut self, source: &mut dyn Source) -> Result<Outputs> {
        let outputs = catch_panic(source.finish(&self.task.cx)).await?;
        if let Some(checkpoints) = &mut self.task.checkpoints {
            checkpoints.record_changes(source.state());
        }
        Ok(outputs)
    }

    /// Returns the source that the previous version has left open, or else opens one at its last position. Returns `None`
    /// if the flow stops first.
    async fn take_or_open_source(&mut self) -> Result<Option<(Box<dyn Source>, Arc<SourceScope>)>> {
        let flow = Arc::clone(&self.task.flow);
        let unit = self.task.cx.key();
        if matches!(self.task.parked, Some(ParkedBody::Source(..))) {
            self.task.mark_started();
            if !wait_for_other_nodes(&flow).await {
                return Ok(None);
            }
        }

        let position = match self.task.parked.take() {
            Some(ParkedBody::Source(source, scope)) => {
                let mut source = source.into_inner().unwrap_or_else(PoisonError::into_inner);
                // The node may have a ledger only from this version on.
                if let Some(state) = source.state() {
                    state.mark_all_changed();
                }
                scope.attach(&flow, unit);
                self.task.cx = Context::new(Arc::clone(&scope) as _, unit, 1, None);
                return Ok(Some((source, scope)));
            }
            Some(ParkedBody::State(position)) => Some(position),
            Some(ParkedBody::Stage(_)) | None => None,
        };

        let scope = Arc::new(SourceScope::new(&flow, unit));
        if self.plan.has_peer {
            self.task.cx = Context::new(Arc::clone(&scope) as _, unit, 1, None);
        }
        let mut source = tokio::select! {
            opened = self.task.open_with_retry(|cx| self.factory.open(self.plan.inputs.clone(), cx)) => opened?,
            () = flow.wait_for_phase(FlowPhase::Stopping) => {
                self.task.parked = position.map(ParkedBody::State);
                return Ok(None);
            }
        };

        match (source.state(), position, &mut self.task.checkpoints) {
            (Some(state), Some(position), _) => {
                *state = position;
                state.mark_all_changed();
            }
            (Some(state), None, Some(checkpoints)) => *state = checkpoints.state()?,
            _ => {}
        }
        Ok(Some((source, scope)))
    }

    /// Pulls from a source until it is exhausted, fails or must stop.
    ///
    /// # Errors
    /// A checkpoint cannot be written.
    async fn pull_until_exit(&mut self, source: &mut dyn Source) -> Result<PullExit> {
        let mut is_idle = false;
        let mut is_first = true;
        let mut is_paced = true;
        let mut flushed_items = self.task.errors.counters.emitted();
        while self.task.should_continue() {
            if let Some((port, items)) = self.task.next_resent().await? {
                self.task.outbox.emit(port, items).await?;
                self.task.checkpoint().await?;
                // A source that is idle would otherwise stay failing after the repair of its last message.
                self.task.errors.counters.record_success();
                continue;
            }

            let letters = self.task.outbox.dead_letters.as_ref().filter(|letters| letters.has_letters());
            let letter_poll = letters.map(|letters| letters.poll_interval());
            let emitted_before = self.task.errors.counters.emitted();
            self.task.next_call(None);
            self.task.inbox.progress.begin_pull(source, &*self.task.flow.clock);
            let mut out = SourceEmitter {
                progress: &self.task.inbox.progress,
                clock: &*self.task.flow.clock,
                outbox: &mut self.task.outbox,
                checkpoints: self.task.checkpoints.as_mut(),
                flushed_items: &mut flushed_items,
                errors: &self.task.errors,
                idle: is_idle.then(|| (Arc::clone(&self.task.flow), Arc::clone(&self.task.inbox.reload))),
                letter_poll,
                is_trial: self.task.flow.purpose.is_trial(),
                has_whole_history: self.task.flow.layout.nodes[self.task.node_index].has_whole_history,
            };
            let progress = match catch_panic(source.pull(&self.task.cx, &mut out)).await {
                Ok(progress) => progress,
                Err(error) => return Ok(PullExit::Failed(error)),
            };
            self.task.inbox.progress.begin_handover(&*self.task.flow.clock);
            if std::mem::take(&mut is_first) {
                self.task.errors.counters.record_pull(Ok(()));
                self.task.mark_started();
            }
            if let Some(checkpoints) = &mut self.task.checkpoints {
                checkpoints.record_changes(source.state());
                self.task.checkpoint().await?;
            }
            if progress == Progress::End {
                return Ok(PullExit::Exhausted);
            }
            if std::mem::take(&mut self.attempt) > 0 {
                self.task.errors.counters.record_success();
            }
            // A write that is still in flight may fail, which only the next checkpoint reports.
            is_idle = self.task.errors.counters.emitted() == emitted_before && self.task.is_on_disk()?;

            if source.has_backlog() {
                is_paced = self.keep_pace(is_paced).await;
            }

            // Items that a consumer on the same thread takes at once are still in the processor's cache, and need not be
            // decoded from the ledger.
            let has_filled_batch =
                self.task.errors.counters.emitted() - emitted_before >= MAX_BATCH_ITEMS as u64;
            if has_filled_batch
                && self.task.checkpoints.is_some()
                && source.pressure() == Backpressure::Pausable
            {
                yield_now().await;
            } else {
                consume_budget().await;
            }
        }
        Ok(PullExit::Stopped)
    }

    /// Waits while all consumers have enough to do, unless they were too slow for that before. Returns whether they keep up.
    ///
    /// Items that the source reads further ahead would only fill the memory, and be written and decoded once more.
    async fn keep_pace(&mut self, is_paced: bool) -> bool {
        let Some(checkpoints) = &self.task.checkpoints else { return true };
        let index = checkpoints.ledger().index();
        if !index.is_ahead() {
            return true;
        }
        if !is_paced {
            return false;
        }

        tokio::select! {
            waited = timeout(PACING_PATIENCE, index.wait_for_readers()) => waited.is_ok(),
            () = self.task.flow.wait_for_phase(FlowPhase::Stopping) => false,
        }
    }
}

/// Holds back a source that is still open, so that the previous version can have it back if another node cannot start.
/// Returns false if the flow stops meanwhile.
async fn wait_for_other_nodes(flow: &FlowScope) -> bool {
    let have_started = async {
        while flow.counters.iter().any(|node| node.is_starting()) {
            sleep(START_POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = flow.wait_for_phase(FlowPhase::Stopping) => false,
        _ = timeout(START_PATIENCE, have_started) => true,
    }
}

/// The emitter of a source. It lets the source wait until its items are durable.
struct SourceEmitter<'m> {
    progress: &'m ReplicaProgress,
    clock: &'m dyn Clock,
    outbox: &'m mut Outbox,
    checkpoints: Option<&'m mut CheckpointWriter>,
    /// The number of items that the source had emitted when its last flush ended.
    flushed_items: &'m mut u64,
    errors: &'m ErrorHandler,
    /// Set after a pull without items. That one has reported the source as healthy, so this one may take long.
    idle: Option<(Arc<FlowScope>, Arc<NodeReload>)>,
    /// When the node must look for dead letters that were sent again, if it has any.
    letter_poll: Option<Duration>,
    is_trial: bool,
    has_whole_history: bool,
}

impl SourceEmitter<'_> {
    /// Commits the items that were emitted so far, without waiting for the disk.
    fn commit_items(&mut self) -> Result<()> {
        let Some(checkpoints) = &mut self.checkpoints else { return Ok(()) };
        if let Some(letters) = &mut self.outbox.dead_letters {
            checkpoints.record_changes(Some(&mut letters.state));
        }
        let reject = |error: &Error| self.errors.record_failure(1, error);
        checkpoints.commit(std::iter::empty(), self.outbox.take_uncommitted(), None, reject)
    }
}

#[async_trait]
impl Emit for SourceEmitter<'_> {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        if !items.is_empty() {
            self.errors.counters.record_success();
        }

        self.progress.begin_handover(self.clock);
        let result = self.outbox.emit(port, items).await;
        self.progress.end_handover(self.clock);
        result
    }

    fn interruption(&self) -> Option<BoxFuture<'static, ()>> {
        let (flow, reload) = self.idle.clone()?;
        let letter_poll = self.letter_poll;
        Some(Box::pin(async move {
            tokio::select! {
                () = elapsed(letter_poll) => {}
                () = flow.wait_for_phase(FlowPhase::Stopping) => {}
                () = reload.requested.notified() => {}
            }
        }))
    }

    fn room(&self) -> usize {
        self.checkpoints.as_ref().map_or(usize::MAX, |checkpoints| checkpoints.free_capacity())
    }

    fn is_before_first_checkpoint(&self) -> bool {
        self.has_whole_history
            && self.checkpoints.as_ref().is_some_and(|checkpoints| checkpoints.next_record() == 0)
    }

    async fn leave_out(&mut self, item: Item, error: Error) -> Result<()> {
        self.outbox.leave_out(item, error).await
    }

    fn report_loss(&mut self, error: &Error) {
        self.errors.counters.record_error(error);
    }

    fn keeps_state(&self) -> bool {
        self.checkpoints.is_some() && self.outbox.has_durable_link() && !self.is_trial
    }

    fn is_trial(&self) -> bool {
        self.is_trial
    }

    fn commit(&mut self, state: &mut StageState) -> Result<()> {
        let Some(checkpoints) = &mut self.checkpoints else {
            state.forget_changes();
            return Ok(());
        };
        checkpoints.record_changes(Some(state));
        self.commit_items()?;

        // A source that stores something before its first item, such as its identity, cannot start until that is durable.
        if let Some(checkpoints) = self.checkpoints.as_ref().filter(|_| self.errors.counters.emitted() == 0) {
            checkpoints.commit_within(Duration::ZERO);
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        self.commit_items()?;
        let Some(checkpoints) = &self.checkpoints else { return Ok(()) };

        self.progress.begin_handover(self.clock);
        let emitted = self.errors.counters.emitted();
        if emitted - *self.flushed_items >= MAX_UNACKNOWLEDGED {
            checkpoints.commit_within(Duration::ZERO);
        }
        let result = checkpoints.wait_for_disk().await;
        *self.flushed_items = emitted;
        self.progress.end_handover(self.clock);
        result
    }
}
