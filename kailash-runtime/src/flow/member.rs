//! A node of a flow at work: takes what arrives and sends on what it makes of it, until nothing comes any more.
//!
//! ```text
//! source   pull ──> pull ──> ... until the flow stops            fails: opened anew, if it does not begin from the start
//! stage    process(items) ──> process(items) ──> ... ──> finish  fails: opened anew, if it holds nothing of its items
//! lifted   call(item) ──> call(item) ──> ...                     fails: its item is tried again, or left out
//! Delay    the same, and items that it holds are called again when their time has come (`suspending.rs`)
//! ```
//! Each arrow is a turn; a node at durable links writes it down. Where a node cannot go on, the flow ends.

use std::{
    future::Future,
    panic::AssertUnwindSafe,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, Result,
    node::{Context, Emit, Item, Outputs, Streaming, UnitKey},
};
use tokio::task::coop::consume_budget;

use super::{
    distinct::Known,
    durable::Keeper,
    failure::{Losses, reopened},
    inbox::{From, Inbox},
    lifted::Lifted,
    outlets::Outlets,
    placement::CallCost,
    portion::BATCH,
    scope::{FlowScope, Phase},
};
use crate::{
    plan::{FlowMember, StreamForm},
    run::jitter,
};

/// How a node came to its end, with its outputs that are whole values.
pub(super) enum End {
    /// Nothing will come any more.
    Last(Outputs),
    /// The flow stops, and the node goes on when that is started again.
    Pause(Outputs),
}

/// A node of a flow at work.
pub(super) struct Member {
    pub(super) flow: Arc<FlowScope>,
    pub(super) at: usize,
    /// What it does, until it is given something else to do.
    pub(super) plan: Arc<FlowMember>,
    /// The number that this one has among all replicas of all nodes.
    pub(super) slot: usize,
    pub(super) cx: Context,
    pub(super) inbox: Inbox,
    pub(super) out: Outlets,
    pub(super) losses: Arc<Losses>,
    /// How many calls were made.
    pub(super) calls: u32,
    /// How slow they were, if that decides where the node runs.
    pub(super) cost: Option<Arc<CallCost>>,
    /// What keeps the turns of a node at durable links.
    pub(super) keeper: Option<Keeper>,
    /// What leaves out items that come again. Replicas share it.
    pub(super) known: Option<Arc<Known>>,
}

impl Member {
    /// Works until the end, and gives the outputs that are whole values.
    ///
    /// # Errors
    /// What keeps the node from going on, and with it the flow; kind `Cancelled` if that was cancelled.
    pub(super) async fn run(mut self) -> Result<Outputs> {
        let flow = Arc::clone(&self.flow);
        let done = tokio::select! {
            biased;
            () = flow.reached(Phase::Cancelled) => Err(cancelled()),
            done = self.live() => done,
        };
        if done.as_ref().is_err_and(|error| error.kind() != ErrorKind::Cancelled) {
            flow.turn_to(Phase::Cancelled);
        }
        for link in self.inbox.durable() {
            link.close().await;
        }
        self.losses.figures.ended();
        done
    }

    /// Works, unless the node had ended before the process began.
    async fn live(&mut self) -> Result<Outputs> {
        if self.flow.is_over {
            return Ok(Outputs::default());
        }
        if let Some(outputs) = self.keeper.as_mut().map(Keeper::ended).transpose()?.flatten() {
            // Nothing may be written after the last turn.
            self.known = None;
            // Whoever still sends something here sends it to others as well.
            self.inbox.pause();
            while self.next(BATCH).await?.is_some() {}
            return Ok(outputs);
        }
        let end = match self.work().await {
            Err(error) if error.code() == LEFT => {
                self.flow.goes_on.store(true, Relaxed);
                return Ok(Outputs::default());
            }
            end => end?,
        };
        let (End::Last(outputs) | End::Pause(outputs)) = &end;
        self.send_final(outputs).await?;
        self.write(if let End::Last(outputs) = &end { Some(outputs) } else { None })?;
        self.written().await?;
        match end {
            End::Last(outputs) => Ok(outputs),
            End::Pause(outputs) => {
                self.flow.goes_on.store(true, Relaxed);
                Ok(outputs)
            }
        }
    }

    /// Sends the outputs that are whole values over their links, each as one item.
    async fn send_final(&mut self, outputs: &Outputs) -> Result<()> {
        // The other nodes of a cycle end at the same time.
        if self.inbox.is_on_cycle() {
            return Ok(());
        }
        for port in 0..outputs.len() {
            if let Some(value) = outputs.get(port).filter(|_| self.out.is_linked(port)) {
                self.out.emit(port, vec![value.clone().into()]).await?;
            }
        }
        Ok(())
    }

    /// Works to the end, each time that it is given something else to do as that says.
    async fn work(&mut self) -> Result<End> {
        loop {
            let plan = &*Arc::clone(&self.plan);
            let end = match &plan.form {
                None => return Err(Error::internal("the node works elsewhere")),
                Some(StreamForm::Native(Streaming::Source(factory))) => self.make(plan, &**factory).await,
                Some(StreamForm::Native(Streaming::Stage(factory))) => self.process(plan, &**factory).await,
                Some(StreamForm::Adapted { body, adapter: lift, port }) => {
                    let lifted = Lifted { plan, body, lift: *lift, port: *port, cost: self.cost.clone() };
                    if plan.suspends { self.call_suspending(&lifted).await } else { self.call(&lifted).await }
                }
            }?;
            let Some(plan) = self.inbox.renewal.take() else { return Ok(end) };
            if let Some(keeper) = self.keeper.as_mut().filter(|_| plan.ports.is_empty()) {
                keeper.is_given(&plan.inputs_debug());
            }
            self.plan = plan;
        }
    }

    /// Whether the node, to which nothing comes any more, goes on: when the flow is started again, or as another one.
    pub(super) fn pauses(&self) -> bool {
        self.keeper.is_some() && !self.goes_on()
    }

    /// Whether the flow goes on, and the node as it is.
    pub(super) fn goes_on(&self) -> bool {
        *self.flow.phase.borrow() == Phase::Running && !self.inbox.renewal.is_due()
    }

    /// Limits the `most` items of a turn to what fits into the node's outgoing durable links.
    pub(super) fn fitting(&self, most: usize) -> usize {
        // While the flow stops those links are not read, and what is in memory must still get there.
        self.keeper.as_ref().filter(|_| self.goes_on()).map_or(most, |keeper| most.min(keeper.free()))
    }

    /// The next items, `most` at most, once there are some; none at the end.
    pub(super) async fn next(&mut self, most: usize) -> Result<Option<(usize, Vec<Item>)>> {
        loop {
            consume_budget().await;
            let fitting = self.fitting(most);
            let taken = if self.inbox.takes_all() {
                self.inbox.next(fitting).await?
            } else {
                let flow = Arc::clone(&self.flow);
                tokio::select! {
                    biased;
                    () = flow.reached(Phase::Stopping) => {
                        self.inbox.pause();
                        continue;
                    }
                    taken = self.inbox.next(fitting) => taken?,
                }
            };
            let Some(mut taken) = taken else { return Ok(None) };
            let now = self.flow.clock.now();
            self.losses.figures.took(&taken.items, taken.missed, now);
            if let Some(known) = &self.known {
                let admit = |item| self.keeper.iter_mut().for_each(|keeper| keeper.admit(item));
                self.losses.figures.missed(known.sift(taken.input, &mut taken.items, admit));
            }
            if taken.items.is_empty() {
                self.write(None)?;
                continue;
            }
            if self.plan.flow.trace {
                let marked = taken.items.into_iter().map(|item| item.marked(&self.plan.id, now));
                taken.items = marked.collect();
            }
            // A batch may have others with it when it comes again, and a key is for what is done once.
            self.turn(taken.from.filter(|_| most == 1));
            return Ok(Some((taken.input, taken.items)));
        }
    }

    /// Keeps a turn that went well, if the node is at durable links, and waits until it may go on.
    pub(super) async fn keep(&mut self) -> Result<()> {
        self.write(None)?;
        let Some(keeper) = &self.keeper else { return Ok(()) };
        match keeper.room().now_or_never() {
            Some(room) => room,
            None => tokio::select! {
                room = keeper.room() => room,
                // Nobody makes room any more, and little will still come.
                () = self.flow.reached(Phase::Stopping) => keeper.written().await,
            },
        }
    }

    /// Waits until all turns are on disk, so that no other than the next one comes again after a crash.
    pub(super) async fn written(&self) -> Result<()> {
        match &self.keeper {
            Some(keeper) => keeper.written().await,
            None => Ok(()),
        }
    }

    /// Writes a turn that went well; nothing if the node is at no durable link.
    pub(super) fn write(&mut self, ended: Option<&Outputs>) -> Result<()> {
        let Some(keeper) = &mut self.keeper else { return Ok(()) };
        let losses = &self.losses;
        keeper.commit(self.inbox.durable(), self.out.take_kept(), ended, |error| losses.leave_out(1, error))
    }

    /// Opens a source or a stage, as often as that may help.
    pub(super) async fn open<T>(&mut self, open: impl Fn(&Context) -> Result<T>) -> Result<T> {
        let mut attempt = 0;
        loop {
            match crate::run::catch_panic(|| open(&self.cx)) {
                Ok(opened) => return Ok(opened),
                Err(error) => {
                    attempt += 1;
                    self.pause(error, attempt).await?;
                }
            }
        }
    }

    /// Waits until something is opened anew that failed.
    ///
    /// # Errors
    /// `error`, if that would not help, or if the workflow is to end with the first failure.
    pub(super) async fn pause(&mut self, error: Error, attempt: u32) -> Result<()> {
        self.losses.leave_out(0, &error)?;
        self.out.tell(Item::default(), &error).await?;
        if self.plan.ports.is_empty() {
            // Now, not when it is well again. Nothing that it took is half done.
            self.write(None)?;
        }
        let wait = reopened(&error, attempt, self.chance(attempt)).ok_or(error)?;
        self.wait(wait).await
    }

    /// Waits until a turn is tried again.
    ///
    /// # Errors
    /// If the flow stops meanwhile, and all that the node has before it comes again when that is started: it leaves it.
    pub(super) async fn wait(&self, time: Duration) -> Result<()> {
        let stops = async {
            self.flow.reached(Phase::Stopping).await;
            if !self.inbox.is_all_durable() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = tokio::time::sleep(time) => Ok(()),
            () = stops => Err(Error::new(ErrorKind::Cancelled, LEFT, "the flow stops")),
        }
    }

    pub(super) fn chance(&self, attempt: u32) -> f64 {
        jitter(self.flow.id, self.cx.key(), attempt)
    }

    /// Gives the next call a key of its own: that of its first item, if it is known by a number.
    pub(super) fn turn(&mut self, from: Option<From>) {
        self.calls = self.calls.wrapping_add(1);
        let (link, frame) = match from {
            // Numbers repeat after 2^32 items.
            #[expect(clippy::cast_possible_truncation, reason = "the lower half of the number")]
            Some(From { link, before, .. }) => (link, before as u32),
            None => (0, self.calls),
        };
        let unit = UnitKey { frame, node: self.flow.node_key(self.slot, link) };
        if let Some(flow) = from.and_then(|from| from.flow) {
            self.flow.take_from(unit.node, flow);
        }
        self.cx.set_unit(unit, 1, None);
    }
}

/// The code of the error with which a node leaves its items for the next start of the flow.
const LEFT: &str = "flow.left";

/// Makes an error of a panic.
pub(super) async fn guarded<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|panic| Err(Error::panicked(&*panic)))
}

pub(super) fn cancelled() -> Error {
    Error::new(ErrorKind::Cancelled, "flow.cancelled", "the flow was cancelled")
}
