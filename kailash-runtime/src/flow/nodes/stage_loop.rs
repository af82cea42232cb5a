//! The loop that runs a stage node, with retries and rollback.

use std::{
    collections::VecDeque,
    sync::{Arc, PoisonError},
};

use futures_util::future::OptionFuture;
use kailash_core::{
    Error, ErrorKind, Result,
    node::{Emit, Item, Outputs, Stage, StageFactory, StageState, Streaming},
};
use tokio::task::coop::consume_budget;

use super::{
    error_handling::item_retry_delay,
    handover::ParkedBody,
    node_task::{NodeExit, NodeTask, catch_panic, elapsed},
    outbox::{ItemRetry, RetryRule},
};
use crate::{
    flow::links::batch_sizer::BatchSizer,
    plan::{FlowMember, StreamForm},
};

impl NodeTask {
    /// Runs a stage on batches of items until its input ends.
    pub(super) async fn run_stage(
        &mut self,
        plan: &FlowMember,
        factory: &dyn StageFactory,
    ) -> Result<NodeExit> {
        let mut stage = self.open_stage(plan, factory).await?;
        let policy = plan.options.retry.clone();
        let rule =
            if stage.groups_calls() { Some(RetryRule::Calls(policy)) } else { policy.map(RetryRule::Policy) };
        self.outbox.retry = rule.map(|rule| ItemRetry {
            rule,
            flow: Arc::clone(&self.flow),
            unit: self.cx.key(),
            can_leave: self.inbox.has_only_durable_links(),
        });

        self.inbox.reload.set_allowed(self.can_roll_back(&mut *stage));
        // Persist what the stage prepared on resume, such as a new file, in case it crashes during its first batch.
        self.commit(None).await?;
        self.flush().await?;
        catch_panic(stage.load(&self.cx)).await?;
        self.resume_open_batch()?;
        // A stage with keys follows the time of each link, and so must know the link of a batch.
        self.inbox.merges_links = plan.has_effects && stage.state().is_some() && stage.keys().is_none();
        self.mark_started();

        let competes = plan.competes() && !self.inbox.has_durable_links();
        // A call may be slow, and checkpoints, changes and a stop all wait for the end of a batch.
        let mut sizer = if competes || stage.groups_calls() { BatchSizer::ADAPTIVE } else { BatchSizer::MAX };
        while let Some((port, items)) = self.recv_or_wake(&mut stage, sizer.size).await? {
            if plan.writes_files && stage.state().is_some() {
                self.open_batch()?;
            }
            self.wait_before_effects(stage.state().is_some()).await?;
            sizer.start_batch();
            let failed_after = self.errors.counters.failed() + items.len() as u64;
            self.process_batch(&mut stage, (plan, factory), port, items).await?;
            if self.errors.counters.failed() < failed_after {
                self.errors.counters.record_success();
            }
            self.record_state(&mut *stage);
            self.close_batch();
            sizer.finish_batch();
            self.checkpoint_stage(&mut stage).await?;
        }
        self.wait_before_effects(true).await?;

        let is_wanted = !self.should_continue() && self.flow.handover.wants(&plan.id);
        if is_wanted && stage.keys().is_some() {
            self.parked = Some(ParkedBody::Stage(stage.into()));
            return Ok(NodeExit::Paused(Outputs::default()));
        }
        if is_wanted && self.checkpoints.is_none() && stage.state().is_some() {
            catch_panic(stage.pause(&self.cx)).await?;
            self.parked = stage.state().map(|state| ParkedBody::State(std::mem::take(state)));
            return Ok(NodeExit::Paused(Outputs::default()));
        }
        match (self.is_pausing(), stage.state().is_some()) {
            // Its saved state stays in the ledger for the next start.
            (true, true) => {
                catch_panic(stage.pause(&self.cx)).await?;
                self.flow.free_later(stage.state().map(std::mem::take));
                Ok(NodeExit::Paused(Outputs::default()))
            }
            (true, false) => {
                catch_panic(stage.finish(&self.cx, &mut self.outbox)).await.map(NodeExit::Paused)
            }
            (false, _) => catch_panic(stage.finish(&self.cx, &mut self.outbox)).await.map(NodeExit::Finished),
        }
    }

    /// Waits for the next batch. Meanwhile it wakes `stage` whenever that asks for it, and answers requests.
    async fn recv_or_wake(
        &mut self,
        stage: &mut Box<dyn Stage>,
        max: usize,
    ) -> Result<Option<(usize, Vec<Item>)>> {
        loop {
            // A pausing node saves its timers for the next start.
            let wait = stage.next_wake(&self.cx).filter(|_| !self.is_pausing());
            let signal = stage.wake_signal().filter(|_| !self.is_pausing());
            if wait.is_none() && signal.is_none() && self.plan.state.is_none() {
                return self.recv(max).await;
            }

            let mailbox = Arc::clone(&self.inbox.mailbox);
            tokio::select! {
                biased;
                request = mailbox.next_request() => {
                    self.answer(request, stage).await?;
                    continue;
                }
                () = elapsed(wait) => {}
                Some(()) = OptionFuture::from(signal) => consume_budget().await,
                batch = self.recv(max) => return batch,
            }
            self.wait_before_effects(stage.state().is_some()).await?;
            catch_panic(stage.wake(&self.cx, &mut self.outbox)).await?;
            self.record_state(&mut **stage);
            self.checkpoint_stage(stage).await?;
        }
    }

    /// Like [`NodeTask::checkpoint`], and answers requests while the node's links are full.
    async fn checkpoint_stage(&mut self, stage: &mut Box<dyn Stage>) -> Result<()> {
        if self.plan.state.is_none() {
            return self.checkpoint().await;
        }

        // A request must not come between a batch and its checkpoint.
        self.commit(None).await?;
        let mailbox = Arc::clone(&self.inbox.mailbox);
        loop {
            tokio::select! {
                biased;
                committed = self.checkpoint() => return committed,
                request = mailbox.next_request() => self.answer(request, stage).await?,
            }
        }
    }

    /// Replaces `stage` with one that has no state.
    pub(in crate::flow) async fn reopen_without_state(&mut self, stage: &mut Box<dyn Stage>) -> Result<()> {
        let plan = Arc::clone(&self.plan);
        let Some(StreamForm::Native(Streaming::Stage(factory))) = &plan.form else { return Ok(()) };
        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.clear_state();
        }
        *stage = self.open_stage(&plan, &**factory).await?;
        Ok(())
    }

    /// Hands the changes of a stage's state to the next checkpoint. Without checkpoints they would pile up.
    pub(in crate::flow) fn record_state(&mut self, stage: &mut dyn Stage) {
        match &mut self.checkpoints {
            Some(checkpoints) => checkpoints.record_changes(stage.state()),
            None => stage.state().into_iter().for_each(StageState::forget_changes),
        }
    }

    /// Opens a stage and restores its state from the last checkpoint.
    async fn open_stage(&mut self, plan: &FlowMember, factory: &dyn StageFactory) -> Result<Box<dyn Stage>> {
        let parked_state = match self.parked.take() {
            Some(ParkedBody::Stage(stage)) => {
                return self.take_over(stage.into_inner().unwrap_or_else(PoisonError::into_inner));
            }
            Some(ParkedBody::State(state)) => Some(state),
            Some(ParkedBody::Source(..)) | None => None,
        };

        let mut stage = self.open_with_retry(|cx| factory.open(plan.inputs.clone(), cx)).await?;
        if self.inbox.is_on_cycle() && stage.keeps_state() && stage.state().is_none() {
            let message =
                "this node emits its result when its input ends, and on a cycle no node would receive it";
            return Err(Error::invalid("flow.state", message).with_hint("take it out of the cycle"));
        }
        if let (Some(parked), Some(state)) = (parked_state, stage.state()) {
            *state = parked;
            state.mark_all_changed();
            catch_panic(stage.resume(&self.cx)).await?;
            self.record_state(&mut *stage);
            return Ok(stage);
        }

        let Some(checkpoints) = &mut self.checkpoints else { return Ok(stage) };
        if let Some(state) = stage.state() {
            *state = checkpoints.state()?;
            catch_panic(stage.resume(&self.cx)).await?;
            checkpoints.record_changes(stage.state());
        } else if stage.keeps_state() && self.inbox.has_durable_links() {
            let message = "this node keeps unsaved state, which a crash would lose; a durable link does not deliver its items again";
            return Err(Error::invalid("flow.state", message).with_hint("make its link `reliable`"));
        }
        Ok(stage)
    }

    /// Continues with a `stage` that the previous version of the flow has left.
    fn take_over(&mut self, mut stage: Box<dyn Stage>) -> Result<Box<dyn Stage>> {
        if let Some(keys) = stage.keys() {
            keys.take_over(self.checkpoints.is_some(), &self.cx)?;
        }

        // A ledger that is new has none of its entries.
        let is_new_ledger =
            self.checkpoints.as_ref().is_some_and(|checkpoints| checkpoints.next_record() == 0);
        if let Some(state) = stage.state().filter(|_| is_new_ledger) {
            state.mark_all_changed();
        }
        self.record_state(&mut *stage);
        Ok(stage)
    }

    /// Whether a reopened stage can continue from the state before a failed batch.
    fn can_roll_back(&self, stage: &mut dyn Stage) -> bool {
        !stage.keeps_state() || self.checkpoints.is_some() && stage.state().is_some()
    }

    /// Lets `stage` process those `items` that have not expired, and recovers from a failure if it can be rolled back.
    async fn process_batch(
        &mut self,
        stage: &mut Box<dyn Stage>,
        (plan, factory): (&FlowMember, &dyn StageFactory),
        port: usize,
        items: Vec<Item>,
    ) -> Result<()> {
        let items = self.refuse_expired(items, None).await?;
        if items.is_empty() {
            return Ok(());
        }
        // A stage that groups calls has dealt with each failed item, so its error is one that ends the node.
        if stage.groups_calls() || !self.can_roll_back(&mut **stage) {
            self.cx.check()?;
            return catch_panic(stage.process(port, items, &self.cx, &mut self.outbox)).await;
        }

        match self.try_process(&mut **stage, port, items.clone()).await {
            Ok(()) => Ok(()),
            Err(error) => self.recover(stage, (plan, factory), (port, items), error).await,
        }
    }

    /// Processes a batch. On failure, neither its state changes nor its durable outputs reach the checkpoint.
    async fn try_process(&mut self, stage: &mut dyn Stage, port: usize, items: Vec<Item>) -> Result<()> {
        self.cx.check()?;
        let uncommitted = self.outbox.uncommitted_len();
        let result = self.process_in(stage, port, items).await;
        match (&result, &mut self.checkpoints) {
            (Ok(()), Some(checkpoints)) => checkpoints.record_changes(stage.state()),
            (Err(_), Some(_)) => self.outbox.truncate_uncommitted(uncommitted),
            _ => {}
        }
        result
    }

    /// Recovers from a failed batch: retries transient errors, then processes the `items` one by one to drop only those
    /// that fail.
    async fn recover(
        &mut self,
        stage: &mut Box<dyn Stage>,
        (plan, factory): (&FlowMember, &dyn StageFactory),
        (port, items): (usize, Vec<Item>),
        mut error: Error,
    ) -> Result<()> {
        let failed_at = self.flow.clock.monotonic();
        let mut remaining = VecDeque::from([items]);
        let mut attempt = 1;
        while !remaining.is_empty() {
            if error.kind() == ErrorKind::Cancelled {
                return Err(error);
            }
            match item_retry_delay(&error, attempt, plan.options.retry.as_ref(), self.jitter(attempt)) {
                Some(delay) => {
                    self.errors.record_retry(attempt, &error);
                    self.wait_to_retry(delay).await?;
                }
                None => {
                    let mut batch = remaining.pop_front().unwrap_or_default();
                    if batch.len() == 1
                        && let Some(item) = batch.pop()
                    {
                        self.outbox.leave_out(item, error.clone()).await?;
                    }
                    batch.into_iter().rev().for_each(|item| remaining.push_front(vec![item]));
                    attempt = 0;
                    self.next_call(None);
                }
            }
            *stage = self.open_stage(plan, factory).await?;
            while let Some(items) = remaining.pop_front() {
                let items = self.refuse_expired(items, Some((failed_at, &error))).await?;
                if !items.is_empty()
                    && let Err(failed) = self.try_process(&mut **stage, port, items.clone()).await
                {
                    remaining.push_front(items);
                    error = failed;
                    attempt += 1;
                    break;
                }
                attempt = 0;
                self.next_call(None);
            }
        }
        Ok(())
    }
}
