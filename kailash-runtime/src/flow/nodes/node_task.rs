//! The task that runs one replica of a node: it receives, processes and emits items until its inputs end.
//!
//! ```text
//! setup     called once; all other nodes wait for it
//! source    pull ──> pull ──> ... until the flow stops            on error: reopened, unless it would repeat its items
//! stage     process(items) ──> process(items) ──> ... ──> finish  on error: reopened, unless it would lose state
//! pure      batch ──> batch ──> ..., also for the rest of its row on error: that item is called alone (`pure_loop.rs`)
//! adapted   call(item) ──> call(item) ──> ...                     on error: the item is retried or dropped
//! Delay     as adapted, and held items are called again when they are due (`delay_loop.rs`)
//! ```
//! A node with durable links commits a checkpoint at each arrow. If a node cannot continue, the flow fails.

use std::{
    error::Error as StdError,
    fmt,
    future::Future,
    panic::AssertUnwindSafe,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, Result,
    locks::MutexExt,
    node::{Context, Emit, Outputs, Streaming},
};
use tokio::{sync::Mutex, task::coop::consume_budget};

use super::{
    adapted_body::AdaptedBody,
    error_handling::ErrorHandler,
    handover::{ParkedBody, ParkedNode},
    health::{FieldStatus, FirstPull},
    inbox::Inbox,
    outbox::Outbox,
    pure_loop::{is_quick_and_pure, run_pure},
    purpose::Purpose,
    row::{RowEntry, RowLink},
    scope::{FlowPhase, FlowScope},
    source_loop::SourceLoop,
    stage_loop::StageLoop,
    thread_placement::CallCost,
};
use crate::{
    flow::{
        links::batch_sizer::MAX_BATCH_ITEMS,
        storage::{
            cancelled, dedup::Deduplicator, durable::CheckpointWriter, set_aside, shape::settle_shape,
        },
    },
    plan::{FlowMember, StreamForm},
};

/// How a node exited, with its final outputs.
pub(in crate::flow) enum NodeExit {
    /// The node's input has ended.
    Finished(Outputs),
    /// The flow is stopping, and the node resumes at the next start.
    Paused(Outputs),
    /// The flow has stopped while the node waited with some items. It commits nothing more, so the next start delivers
    /// them again.
    Deferred,
}

impl NodeExit {
    /// Returns how a node exits whose loop has ended with `error`.
    ///
    /// # Errors
    /// `error`, if it is a failure.
    fn after(error: Error) -> Result<Self> {
        match error.source() {
            Some(cause) if cause.is::<Deferral>() => Ok(Self::Deferred),
            _ => Err(error),
        }
    }
}

/// One running replica of a node.
pub(in crate::flow) struct NodeTask {
    pub(in crate::flow) flow: Arc<FlowScope>,
    pub(in crate::flow) node_index: usize,
    /// The node's plan, which a reload replaces.
    pub(in crate::flow) plan: Arc<FlowMember>,
    /// The index of this replica among those of its node.
    pub(in crate::flow) replica: usize,
    /// The index of this replica among all replicas of all nodes.
    pub(in crate::flow) slot: usize,
    pub(in crate::flow) cx: Context,
    pub(in crate::flow) inbox: Inbox,
    pub(in crate::flow) outbox: Outbox,
    pub(in crate::flow) errors: Arc<ErrorHandler>,
    /// The number of calls so far.
    pub(in crate::flow) calls: u32,
    /// The cost of recent calls, if it decides which thread runs the node.
    pub(in crate::flow) cost: Option<Arc<CallCost>>,
    /// Writes the checkpoints of a node with durable links.
    pub(in crate::flow) checkpoints: Option<CheckpointWriter>,
    /// Drops duplicate items. Replicas share it.
    pub(in crate::flow) dedup: Option<Arc<Deduplicator>>,
    /// What the previous version of the flow has left until the node opens, and what this one leaves after it has stopped.
    pub(in crate::flow) parked: Option<ParkedBody>,
    /// Whether the replica counts among those that are starting.
    pub(in crate::flow) is_starting: bool,
    /// Where the node before it in a row finds it, and where it finds the next one.
    pub(in crate::flow) row_entry: Arc<RowEntry>,
    pub(in crate::flow) row_link: Option<RowLink>,
}

impl NodeTask {
    /// Runs the node to its end and returns its final outputs.
    ///
    /// # Errors
    /// The error that stops the node, and with it the flow; kind `Cancelled` if the flow was cancelled.
    pub(in crate::flow) async fn run(self) -> Result<Outputs> {
        let flow = Arc::clone(&self.flow);
        self.report_held_state();
        let is_cut_off = wait_until_cut_off(&flow, self.node_index, self.inbox.has_only_durable_links());

        // The task holds this lock all the time, unless its node waits for items in a row.
        let row_entry = Arc::clone(&self.row_entry);
        let node = Arc::new(Mutex::new(self));
        row_entry.register(&node);

        let result = tokio::select! {
            biased;
            () = flow.wait_for_phase(FlowPhase::Cancelled) => Err(cancelled()),
            result = run_to_end(&node) => result,
            () = is_cut_off => {
                flow.lifecycle.mark_resumable();
                Ok(Outputs::default())
            }
        };
        node.lock().await.clean_up(result).await
    }

    /// Releases what the node holds after it has ended with `result`.
    async fn clean_up(&mut self, result: Result<Outputs>) -> Result<Outputs> {
        let flow = Arc::clone(&self.flow);
        self.return_unused_source();
        // Only a new start of the flow brings a node back that has ended.
        self.inbox.reload.set_allowed(false);
        if result.as_ref().is_err_and(|error| error.kind() != ErrorKind::Cancelled) {
            flow.lifecycle.advance_to(FlowPhase::Cancelled);
        }
        for link in self.inbox.durable_links() {
            link.close().await;
        }
        if let Some(checkpoints) = self.checkpoints.as_ref().filter(|_| flow.purpose.drain().is_some()) {
            checkpoints.ledger().index().close();
        }
        // A node that has failed stays starting, so that its flow never looks ready before it reports that failure.
        if result.is_ok() {
            self.mark_started();
            self.park().await;
        }

        flow.free_later(self.checkpoints.as_mut().map(CheckpointWriter::take_state));
        self.inbox.progress.record_end();
        self.errors.counters.replica_ended();
        result
    }

    /// Gives an open source that this version has never pulled back to the previous one, which may have to run again.
    fn return_unused_source(&mut self) {
        let is_wanted = self.flow.handover.keeps_open(&self.plan.id) || self.flow.purpose.drain().is_some();
        let Some(body) = self.parked.take_if(|body| matches!(body, ParkedBody::Source(..)) && !is_wanted)
        else {
            return;
        };
        if let Some(predecessor) = self.flow.predecessor.upgrade() {
            predecessor
                .park(self.replica, ParkedNode { plan: Arc::clone(&self.plan), body, checkpoint: None });
        }
    }

    /// Leaves what the node has in memory to the next version of the flow.
    async fn park(&mut self) {
        let Some(body) = self.parked.take() else { return };
        if self.flush().await.is_err() {
            return;
        }

        let ledger = self.flow.layout.nodes[self.node_index].ledgers.get(self.replica).cloned();
        let checkpoint = ledger.zip(self.checkpoints.take().map(CheckpointWriter::into_checkpoint));
        self.flow.handover.park(self.replica, ParkedNode { plan: Arc::clone(&self.plan), body, checkpoint });
    }

    /// Records that the replica is ready for items, or that its first attempt to become so has failed.
    pub(super) fn mark_started(&mut self) {
        if std::mem::take(&mut self.is_starting) {
            self.errors.counters.activity.starting.fetch_sub(1, Relaxed);
            self.errors.counters.peer.locked().first_pull = FirstPull::Over;
        }
    }

    /// Waits until the node may start. Returns its outputs instead if it does not run in this start of the flow.
    async fn prepare(&mut self) -> Result<Option<Outputs>> {
        if let Some(checkpoints) = &self.checkpoints
            && let Some(report) = set_aside::report_of(checkpoints)?
        {
            self.errors.counters.set_aside.get_or_init(|| report);
        }

        let is_draining = match &self.flow.purpose {
            Purpose::Serve => return Ok(Some(Outputs::default())),
            Purpose::Drain(drain) if !drain.plan.runs(&self.plan.id) => {
                self.flow.lifecycle.mark_resumable();
                return Ok(Some(Outputs::default()));
            }
            purpose => purpose.drain().is_some(),
        };

        if let Some(outputs) =
            self.checkpoints.as_mut().map(CheckpointWriter::take_final_outputs).transpose()?.flatten()
        {
            // Nothing may be written after the final checkpoint.
            self.dedup = None;
            self.mark_started();
            // Keep draining the inputs, because their producers also feed other nodes.
            self.inbox.pause();
            while !is_draining && !self.plan.ports.is_empty() && self.recv(MAX_BATCH_ITEMS).await?.is_some() {
            }
            return Ok(Some(outputs));
        }

        // The setup steps of a version have run before its drain.
        if !is_draining {
            self.flow.wait_for_setup(self.plan.setup_step).await;
        }
        Ok(None)
    }

    /// Sends and stores the final outputs of the node's last loop.
    async fn conclude(&mut self, exit: Result<NodeExit>) -> Result<Outputs> {
        let (outputs, is_finished) = match exit.or_else(NodeExit::after)? {
            NodeExit::Finished(outputs) => (outputs, true),
            NodeExit::Paused(outputs) => (outputs, false),
            NodeExit::Deferred => {
                self.flow.lifecycle.mark_resumable();
                return Ok(Outputs::default());
            }
        };
        if self.plan.setup_step.is_some() {
            self.flow.finished_setup_steps.send_modify(|count| *count += 1);
        }

        self.send_final(&outputs).await?;
        self.commit(is_finished.then_some(&outputs)).await?;
        self.flush().await?;
        if !is_finished {
            self.flow.lifecycle.mark_resumable();
        }
        Ok(outputs)
    }

    /// Sends each final output over its links as one item.
    async fn send_final(&mut self, outputs: &Outputs) -> Result<()> {
        // The other nodes of a cycle end at the same time.
        if self.inbox.is_on_cycle() {
            return Ok(());
        }
        for port in 0..outputs.len() {
            if let Some(value) = outputs.get(port).filter(|_| self.outbox.is_linked(port)) {
                self.outbox.emit(port, vec![value.clone().into()]).await?;
            }
        }
        Ok(())
    }

    /// Switches to the plan of a pending reload. Returns whether there is one.
    fn reload(&mut self) -> bool {
        if !self.inbox.reload.is_pending() {
            return false;
        }

        // The reload is acknowledged before the node has restored its state, which may still fail.
        self.parked = None;
        if !std::mem::replace(&mut self.is_starting, true) {
            self.errors.counters.activity.starting.fetch_add(1, Relaxed);
        }
        let Some(plan) = self.inbox.reload.take() else { return false };
        if let Some(checkpoints) = self.checkpoints.as_mut().filter(|_| plan.ports.is_empty()) {
            checkpoints.set_inputs(&plan.inputs_debug());
        }
        *self.errors.counters.field.locked() = FieldStatus::Unknown;
        self.inbox.select(plan.selector().as_ref());
        self.plan = plan;
        true
    }

    /// Whether a node whose input has ended will resume later: at the next start of the flow, or after a reload.
    pub(super) fn is_pausing(&self) -> bool {
        self.checkpoints.is_some() && !self.should_continue()
    }

    /// Whether the flow is running and no reload is pending.
    pub(in crate::flow) fn should_continue(&self) -> bool {
        self.flow.lifecycle.phase() == FlowPhase::Running && !self.inbox.reload.is_pending()
    }
}

/// Runs a node, and restarts its loop with the new plan after each reload.
async fn run_to_end(node: &Mutex<NodeTask>) -> Result<Outputs> {
    if let Some(outputs) = node.lock().await.prepare().await? {
        return Ok(outputs);
    }
    loop {
        let exit = run_loop(node).await;
        let mut node = node.lock().await;
        if exit.is_err() || !node.reload() {
            return node.conclude(exit).await;
        }
    }
}

/// Runs the loop for the node's kind of body.
async fn run_loop(shared: &Mutex<NodeTask>) -> Result<NodeExit> {
    let mut node = shared.lock().await;
    let plan = &*Arc::clone(&node.plan);
    if let Some(checkpoints) = &mut node.checkpoints {
        settle_shape(plan, checkpoints)?;
    }

    match (&plan.form, AdaptedBody::of(plan)) {
        (Some(StreamForm::Native(Streaming::Source(factory))), _) => {
            SourceLoop::new(&mut node, plan, &**factory).run().await
        }
        (Some(StreamForm::Native(Streaming::Stage(factory))), _) => {
            StageLoop::open(&mut node, plan, &**factory).await?.run().await
        }
        (_, Some(adapted)) if plan.suspends => node.run_suspending(&adapted).await,
        (_, Some(adapted)) if is_quick_and_pure(plan) => {
            drop(node);
            run_pure(shared, &adapted).await
        }
        (_, Some(adapted)) => node.run_adapted(&adapted).await,
        (_, None) => Err(Error::internal("the node runs in another process")),
    }
}

/// How often a flow that stops looks for nodes that have lost their peer.
const CUT_OFF_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until the flow stops while the node at `index` has lost its peer, and would only wait for a timeout. It never
/// returns for a node that would lose items by giving up: one with a link in memory, or a source that has connected.
async fn wait_until_cut_off(flow: &FlowScope, index: usize, has_only_durable_links: bool) {
    if flow.plan.members[index].has_peer && flow.purpose.drain().is_none() {
        flow.wait_for_phase(FlowPhase::Stopping).await;
        loop {
            tokio::time::sleep(CUT_OFF_INTERVAL).await;
            let counters = &flow.counters[index];
            let is_connecting =
                counters.peer.locked().first_pull != FirstPull::Over && counters.emitted() == 0;
            if counters.peer.locked().loss().is_some() && (has_only_durable_links || is_connecting) {
                return;
            }
        }
    }
    std::future::pending::<()>().await;
}

/// The cause of the error by which a node leaves its items to the next start. That has to be an error, because it
/// passes through the code of a stage.
#[derive(Debug)]
struct Deferral;

impl fmt::Display for Deferral {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the next start delivers the items again")
    }
}

impl StdError for Deferral {}

/// Returns the error that ends the loop of a node with [`NodeExit::Deferred`].
pub(in crate::flow) fn deferred() -> Error {
    Error::new(ErrorKind::Cancelled, "flow.left", "the flow is stopping").with_source(Deferral)
}

/// Waits for `wait`, or forever. Unlike a timer, a wait of zero ends without a turn of the executor.
pub(in crate::flow) async fn elapsed(wait: Option<Duration>) {
    match wait {
        Some(Duration::ZERO) => consume_budget().await,
        Some(wait) => tokio::time::sleep(wait).await,
        None => std::future::pending().await,
    }
}

/// Converts a panic of `future` into an error.
pub(in crate::flow) async fn catch_panic<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    AssertUnwindSafe(future).catch_unwind().await.unwrap_or_else(|panic| Err(Error::panicked(&*panic)))
}
