//! The loop that runs a stage node, with retries and rollback.

use std::{
    collections::VecDeque,
    sync::{Arc, PoisonError},
};

use futures_util::future::OptionFuture;
use kailash_core::{
    Error, ErrorKind, Result,
    node::{Emit, Item, Outputs, Stage, StageFactory, StageState},
};
use tokio::task::coop::consume_budget;

use super::{
    error_handling::item_retry_delay,
    handover::ParkedBody,
    node_task::{NodeExit, NodeTask, catch_panic, elapsed},
    outbox::{ItemRetry, RetryRule},
};
use crate::{flow::links::batch_sizer::BatchSizer, plan::FlowMember};

/// Runs a stage, and opens it again at its last checkpoint after a failure.
pub(super) struct StageLoop<'t> {
    pub(super) task: &'t mut NodeTask,
    pub(super) plan: &'t FlowMember,
    factory: &'t dyn StageFactory,
    pub(super) stage: Box<dyn Stage>,
}

impl<'t> StageLoop<'t> {
    /// Opens the stage of `task`, with its saved state.
    pub(super) async fn open(
        task: &'t mut NodeTask,
        plan: &'t FlowMember,
        factory: &'t dyn StageFactory,
    ) -> Result<Self> {
        let stage = open_stage(task, plan, factory).await?;

        let policy = plan.options.retry.clone();
        let rule =
            if stage.groups_calls() { Some(RetryRule::Calls(policy)) } else { policy.map(RetryRule::Policy) };
        task.outbox.retry = rule.map(|rule| ItemRetry {
            rule,
            flow: Arc::clone(&task.flow),
            unit: task.cx.key(),
            can_leave: task.inbox.has_only_durable_links(),
        });

        Ok(Self { task, plan, factory, stage })
    }

    /// Runs the stage on batches of items until its input ends.
    pub(super) async fn run(mut self) -> Result<NodeExit> {
        let can_roll_back = self.can_roll_back();
        self.task.inbox.reload.set_allowed(can_roll_back);
        // Persist what the stage prepared on resume, such as a new file, in case it crashes during its first batch.
        self.task.commit(None).await?;
        self.task.flush().await?;
        catch_panic(self.stage.load(&self.task.cx)).await?;
        self.resume_open_batch()?;
        // A stage with keys follows the time of each link, and so must know the link of a batch.
        self.task.inbox.merges_links =
            self.plan.has_effects && self.stage.state().is_some() && self.stage.keys().is_none();
        self.task.mark_started();

        let competes = self.plan.competes() && !self.task.inbox.has_durable_links();
        // A call may be slow, and checkpoints, changes and a stop all wait for the end of a batch.
        let mut sizer =
            if competes || self.stage.groups_calls() { BatchSizer::ADAPTIVE } else { BatchSizer::MAX };
        while let Some((port, items)) = self.recv_or_wake(sizer.size).await? {
            if self.plan.writes_files && self.stage.state().is_some() {
                self.open_batch()?;
            }
            self.task.wait_before_effects(self.stage.state().is_some()).await?;
            sizer.start_batch();
            let failed_after = self.task.errors.counters.failed() + items.len() as u64;
            self.process_batch(port, items).await?;
            if self.task.errors.counters.failed() < failed_after {
                self.task.errors.counters.record_success();
            }
            record_state(self.task, &mut *self.stage);
            self.close_batch();
            sizer.finish_batch();
            self.checkpoint_stage().await?;
        }
        self.task.wait_before_effects(true).await?;

        let is_wanted = !self.task.should_continue() && self.task.flow.handover.wants(&self.plan.id);
        if is_wanted && self.stage.keys().is_some() {
            self.task.parked = Some(ParkedBody::Stage(self.stage.into()));
            return Ok(NodeExit::Paused(Outputs::default()));
        }
        if is_wanted && self.task.checkpoints.is_none() && self.stage.state().is_some() {
            catch_panic(self.stage.pause(&self.task.cx)).await?;
            self.task.parked = self.stage.state().map(|state| ParkedBody::State(std::mem::take(state)));
            return Ok(NodeExit::Paused(Outputs::default()));
        }
        match (self.task.is_pausing(), self.stage.state().is_some()) {
            // Its saved state stays in the ledger for the next start.
            (true, true) => {
                catch_panic(self.stage.pause(&self.task.cx)).await?;
                self.task.flow.free_later(self.stage.state().map(std::mem::take));
                Ok(NodeExit::Paused(Outputs::default()))
            }
            (true, false) => catch_panic(self.stage.finish(&self.task.cx, &mut self.task.outbox))
                .await
                .map(NodeExit::Paused),
            (false, _) => catch_panic(self.stage.finish(&self.task.cx, &mut self.task.outbox))
                .await
                .map(NodeExit::Finished),
        }
    }

    /// Waits for the next batch. Meanwhile it wakes the stage whenever that asks for it, and answers requests.
    async fn recv_or_wake(&mut self, max: usize) -> Result<Option<(usize, Vec<Item>)>> {
        loop {
            // A pausing node saves its timers for the next start.
            let wait = self.stage.next_wake(&self.task.cx).filter(|_| !self.task.is_pausing());
            let signal = self.stage.wake_signal().filter(|_| !self.task.is_pausing());
            if wait.is_none() && signal.is_none() && self.plan.state.is_none() {
                return self.task.recv(max).await;
            }

            let mailbox = Arc::clone(&self.task.inbox.mailbox);
            tokio::select! {
                biased;
                request = mailbox.next_request() => {
                    self.answer(request).await?;
                    continue;
                }
                () = elapsed(wait) => {}
                Some(()) = OptionFuture::from(signal) => consume_budget().await,
                batch = self.task.recv(max) => return batch,
            }
            self.task.wait_before_effects(self.stage.state().is_some()).await?;
            catch_panic(self.stage.wake(&self.task.cx, &mut self.task.outbox)).await?;
            record_state(self.task, &mut *self.stage);
            self.checkpoint_stage().await?;
        }
    }

    /// Like [`NodeTask::checkpoint`], and answers requests while the node's links are full.
    async fn checkpoint_stage(&mut self) -> Result<()> {
        if self.plan.state.is_none() {
            return self.task.checkpoint().await;
        }

        // A request must not come between a batch and its checkpoint.
        self.task.commit(None).await?;
        let mailbox = Arc::clone(&self.task.inbox.mailbox);
        loop {
            tokio::select! {
                biased;
                committed = self.task.checkpoint() => return committed,
                request = mailbox.next_request() => self.answer(request).await?,
            }
        }
    }

    /// Replaces the stage with one that has no state.
    pub(super) async fn reopen_without_state(&mut self) -> Result<()> {
        if let Some(checkpoints) = &mut self.task.checkpoints {
            checkpoints.clear_state();
        }
        self.stage = open_stage(self.task, self.plan, self.factory).await?;
        Ok(())
    }

    /// Whether a reopened stage can continue from the state before a failed batch.
    fn can_roll_back(&mut self) -> bool {
        !self.stage.keeps_state() || self.task.checkpoints.is_some() && self.stage.state().is_some()
    }

    /// Lets the stage process those `items` that have not expired, and recovers from a failure if it can be rolled back.
    async fn process_batch(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        let items = self.task.refuse_expired(items, None).await?;
        if items.is_empty() {
            return Ok(());
        }
        // A stage that groups calls has dealt with each failed item, so its error is one that ends the node.
        if self.stage.groups_calls() || !self.can_roll_back() {
            self.task.cx.check()?;
            return catch_panic(self.stage.process(port, items, &self.task.cx, &mut self.task.outbox)).await;
        }

        match self.try_process(port, items.clone()).await {
            Ok(()) => Ok(()),
            Err(error) => self.recover(port, items, error).await,
        }
    }

    /// Processes a batch. On failure, neither its state changes nor its durable outputs reach the checkpoint.
    async fn try_process(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        self.task.cx.check()?;
        let uncommitted = self.task.outbox.uncommitted_len();
        let result = self.process_in(port, items).await;
        match (&result, &mut self.task.checkpoints) {
            (Ok(()), Some(checkpoints)) => checkpoints.record_changes(self.stage.state()),
            (Err(_), Some(_)) => self.task.outbox.truncate_uncommitted(uncommitted),
            _ => {}
        }
        result
    }

    /// Recovers from a failed batch: retries transient errors, then processes the `items` one by one to drop only those
    /// that fail.
    async fn recover(&mut self, port: usize, items: Vec<Item>, mut error: Error) -> Result<()> {
        let failed_at = self.task.flow.clock.monotonic();
        let mut remaining = VecDeque::from([items]);
        let mut attempt = 1;
        while !remaining.is_empty() {
            if error.kind() == ErrorKind::Cancelled {
                return Err(error);
            }
            match item_retry_delay(
                &error,
                attempt,
                self.plan.options.retry.as_ref(),
                self.task.jitter(attempt),
            ) {
                Some(delay) => {
                    self.task.errors.record_retry(attempt, &error);
                    self.task.wait_to_retry(delay).await?;
                }
                None => {
                    let mut batch = remaining.pop_front().unwrap_or_default();
                    if batch.len() == 1
                        && let Some(item) = batch.pop()
                    {
                        self.task.outbox.leave_out(item, error.clone()).await?;
                    }
                    batch.into_iter().rev().for_each(|item| remaining.push_front(vec![item]));
                    attempt = 0;
                    self.task.next_call(None);
                }
            }
            self.stage = open_stage(self.task, self.plan, self.factory).await?;
            while let Some(items) = remaining.pop_front() {
                let items = self.task.refuse_expired(items, Some((failed_at, &error))).await?;
                if !items.is_empty()
                    && let Err(failed) = self.try_process(port, items.clone()).await
                {
                    remaining.push_front(items);
                    error = failed;
                    attempt += 1;
                    break;
                }
                attempt = 0;
                self.task.next_call(None);
            }
        }
        Ok(())
    }
}

/// Opens a stage and restores its state from the last checkpoint.
async fn open_stage(
    task: &mut NodeTask,
    plan: &FlowMember,
    factory: &dyn StageFactory,
) -> Result<Box<dyn Stage>> {
    let parked_state = match task.parked.take() {
        Some(ParkedBody::Stage(stage)) => {
            return take_over(task, stage.into_inner().unwrap_or_else(PoisonError::into_inner));
        }
        Some(ParkedBody::State(state)) => Some(state),
        Some(ParkedBody::Source(..)) | None => None,
    };

    let mut stage = task.open_with_retry(|cx| factory.open(plan.inputs.clone(), cx)).await?;
    if task.inbox.is_on_cycle() && stage.keeps_state() && stage.state().is_none() {
        let message =
            "this node emits its result when its input ends, and on a cycle no node would receive it";
        return Err(Error::invalid("flow.state", message).with_hint("take it out of the cycle"));
    }
    if let (Some(parked), Some(state)) = (parked_state, stage.state()) {
        *state = parked;
        state.mark_all_changed();
        catch_panic(stage.resume(&task.cx)).await?;
        record_state(task, &mut *stage);
        return Ok(stage);
    }

    let Some(checkpoints) = &mut task.checkpoints else { return Ok(stage) };
    if let Some(state) = stage.state() {
        *state = checkpoints.state()?;
        catch_panic(stage.resume(&task.cx)).await?;
        checkpoints.record_changes(stage.state());
    } else if stage.keeps_state() && task.inbox.has_durable_links() {
        let message = "this node keeps unsaved state, which a crash would lose; a durable link does not deliver its items again";
        return Err(Error::invalid("flow.state", message).with_hint("make its link `reliable`"));
    }
    Ok(stage)
}

/// Continues with a `stage` that the previous version of the flow has left.
fn take_over(task: &mut NodeTask, mut stage: Box<dyn Stage>) -> Result<Box<dyn Stage>> {
    if let Some(keys) = stage.keys() {
        keys.take_over(task.checkpoints.is_some(), &task.cx)?;
    }

    // A ledger that is new has none of its entries.
    let is_new_ledger = task.checkpoints.as_ref().is_some_and(|checkpoints| checkpoints.next_record() == 0);
    if let Some(state) = stage.state().filter(|_| is_new_ledger) {
        state.mark_all_changed();
    }
    record_state(task, &mut *stage);
    Ok(stage)
}

/// Hands the changes of a stage's state to the next checkpoint. Without checkpoints they would pile up.
pub(super) fn record_state(task: &mut NodeTask, stage: &mut dyn Stage) {
    match &mut task.checkpoints {
        Some(checkpoints) => checkpoints.record_changes(stage.state()),
        None => stage.state().into_iter().for_each(StageState::forget_changes),
    }
}
