//! Streaming forms of bodies. Items move in batches over bounded links, so a 1 GB file does not need 1 GB of memory.
//!
//! ```text
//! source ──batch──> link (bounded) ──batch──> stage ──batch──> link ──> ...
//!    ^                                           │ finish
//!    └────────── waits while the link is full    └──> whole-value outputs: counts, aggregates
//! ```
//! A batch is a list of items, or [`Columns`] if both ends support them.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;

use super::{BoxFuture, CallInputs, Context, Inputs, Item, KeyedState, Outputs, StageState};
use crate::{Error, Result, columns::Columns};

/// The sink to which a source or a stage emits its items.
#[async_trait]
pub trait Emit: Send {
    /// Emits a batch on output `port`. Waits while a link of that port is full.
    ///
    /// # Errors
    /// Kind `Cancelled` if the run is stopping.
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()>;

    /// Returns the maximum number of items that a source should emit in this pull, at least 1. A durable link stores
    /// the items of one pull together with the source's position, so more items would exceed its capacity.
    fn room(&self) -> usize {
        usize::MAX
    }

    /// Returns a future that ends when a source which waits for items must return from its pull. Without one, the source
    /// returns within a second, so that it can be stopped.
    fn interruption(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Returns whether the flow stores checkpoints of the source, and has none yet. An empty state does not show that,
    /// because a source may remove its entries. It is false for a source that an earlier release has started.
    fn is_before_first_checkpoint(&self) -> bool {
        false
    }

    /// Returns whether columns are forwarded as columns. If not, a source should produce items directly.
    fn carries_columns(&self) -> bool {
        false
    }

    /// Emits the rows of `columns` on output `port`. The default implementation converts them to items.
    ///
    /// # Errors
    /// The errors of [`Emit::emit`].
    async fn emit_columns(&mut self, port: usize, columns: Columns) -> Result<()> {
        for items in columns.items() {
            self.emit(port, items).await?;
        }
        Ok(())
    }

    /// Drops an item that a stage cannot process, so that the stage can continue with the others.
    ///
    /// # Errors
    /// Returns `error` if a failure ends the work: in a run, and in a flow that stops at its first failure.
    async fn leave_out(&mut self, _item: Item, error: Error) -> Result<()> {
        Err(error)
    }

    /// Like [`Emit::leave_out`], for an item that has come too late. One wrong clock makes any number of those, so a
    /// flow keeps only some of them as dead letters, and never waits for room. Not a stable interface.
    ///
    /// # Errors
    /// As [`Emit::leave_out`].
    #[doc(hidden)]
    async fn leave_out_late(&mut self, item: Item, error: Error) -> Result<()> {
        self.leave_out(item, error).await
    }

    /// Reports that the peer of a source has lost items before the source received them, so that the health of the flow
    /// shows it. The source continues.
    fn report_loss(&mut self, _error: &Error) {}

    /// Returns whether the node has a `retry` that [`Emit::wait_to_retry`] applies. Not a stable interface.
    #[doc(hidden)]
    fn retries_items(&self) -> bool {
        false
    }

    /// Waits as the node's `retry` demands after `attempt` (from 1) at an item has failed with `error`. Returns whether
    /// a further attempt is allowed. Not a stable interface.
    ///
    /// # Errors
    /// Kind `Cancelled` if the work stops meanwhile.
    #[doc(hidden)]
    async fn wait_to_retry(&mut self, _attempt: u32, _error: &Error) -> Result<bool> {
        Ok(false)
    }

    /// Returns whether the next start of the flow continues from the [state](Source::state) of the source. It does not
    /// in a run, in a test, or without a durable link.
    fn keeps_state(&self) -> bool {
        false
    }

    /// Returns whether the flow is only tried out, as in a test or a recording. The real one may be deployed meanwhile, so
    /// the source must leave alone what its peer keeps for that.
    fn is_trial(&self) -> bool {
        false
    }

    /// Checkpoints the changes of a source's `state` together with the items that it has emitted, before its pull ends.
    /// [`Emit::flush`] waits until that is durable.
    ///
    /// A stage that writes files calls it to store where it is about to write. After a crash, it gets that state and the
    /// same batch again, without further items.
    ///
    /// # Errors
    /// A storage failure.
    fn commit(&mut self, _state: &mut StageState) -> Result<()> {
        Ok(())
    }

    /// Waits until all items that a source has emitted are as durable as its links guarantee. The source may then
    /// acknowledge them upstream.
    ///
    /// # Errors
    /// A storage failure.
    async fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Whether a source has more items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The source should be pulled again.
    More,
    /// The source is exhausted.
    End,
}

/// How a source behaves when its consumers are slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backpressure {
    /// The source produces items only when it is pulled, as files and queries do.
    Pausable,
    /// The source cannot be paused, as with sensors. Items that are not pulled in time are dropped and counted.
    Lossy,
}

/// An open source of items.
#[async_trait]
pub trait Source: Send {
    /// Produces and emits the next batch. Must return within a bounded time.
    ///
    /// # Errors
    /// Any read failure. It fails the run.
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress>;

    /// Returns the whole-value outputs, such as counts and positions, after the source has ended.
    ///
    /// A flow also calls it when it stops. The items of the last pull are then as durable as after [`Emit::flush`].
    ///
    /// # Errors
    /// Any failure to close the source.
    async fn finish(&mut self, _cx: &Context) -> Result<Outputs> {
        Ok(Outputs::default())
    }

    /// Returns how the source behaves when its consumers are slow.
    fn pressure(&self) -> Backpressure {
        Backpressure::Pausable
    }

    /// Returns whether items are known to wait for the next pull, as the rest of a file does. The nodes behind the source
    /// then do not take a pause for silence.
    fn has_backlog(&self) -> bool {
        false
    }

    /// Returns whether the first pull loads something that may be faulty, such as code. The start of a flow then waits for
    /// that pull. Not a stable interface.
    #[doc(hidden)]
    fn loads_in_first_pull(&self) -> bool {
        false
    }

    /// Returns whether the source's peer keeps items while it cannot be reached, as a broker does. The time of the items
    /// is then paused for the nodes behind the source.
    fn peer_keeps_items(&self) -> bool {
        self.pressure() == Backpressure::Pausable
    }

    /// Returns the state in which the source stores its position. A flow with durable links checkpoints it with the
    /// emitted items and restores it before the first pull, so that the source resumes there. A source without state
    /// restarts from the beginning.
    fn state(&mut self) -> Option<&mut StageState> {
        None
    }

    /// Gives up what the peer keeps for the source, such as a session at a broker, because the flow is being removed.
    /// It is called in place of the first pull, after the [state](Source::state) is restored.
    ///
    /// # Errors
    /// The peer cannot be reached. The flow is removed nevertheless.
    async fn release(&mut self, _cx: &Context) -> Result<()> {
        Ok(())
    }
}

/// Opens sources, one mutable instance per replica.
pub trait SourceFactory: Send + Sync {
    /// Opens a source with the values of its `inputs`. Must not block.
    ///
    /// # Errors
    /// An invalid input.
    fn open(&self, inputs: Inputs, cx: &Context) -> Result<Box<dyn Source>>;

    /// Opens a source that repeats a request, if this is one. `inputs_of` computes the inputs of each request from the
    /// source's position. Not a stable interface.
    #[doc(hidden)]
    fn open_poll(&self, _inputs_of: CallInputs) -> Option<Box<dyn Source>> {
        None
    }
}

impl<F: Fn(Inputs, &Context) -> Result<Box<dyn Source>> + Send + Sync> SourceFactory for F {
    fn open(&self, inputs: Inputs, cx: &Context) -> Result<Box<dyn Source>> {
        self(inputs, cx)
    }
}

/// An open stage, which processes batches of items.
#[async_trait]
pub trait Stage: Send {
    /// Processes a batch that arrived at input `port`.
    ///
    /// # Errors
    /// Any processing failure. It fails the run.
    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()>;

    /// Processes the rows of `columns`, which arrived at input `port`. The default implementation converts them to
    /// items.
    ///
    /// # Errors
    /// The errors of [`Stage::process`] for the same rows.
    async fn process_columns(
        &mut self,
        port: usize,
        columns: Columns,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        for items in columns.items() {
            cx.check()?;
            self.process(port, items, cx, out).await?;
        }
        Ok(())
    }

    /// Returns whether the stage accumulates state from its items, such as a sum or an incomplete file. If so, a new
    /// instance cannot replace it after a failure.
    fn keeps_state(&self) -> bool {
        true
    }

    /// Returns whether the stage only makes the calls of a pure body in groups. It then retries or leaves out each failed
    /// item by itself, and a flow treats it as it would treat those calls. Not a stable interface.
    #[doc(hidden)]
    fn groups_calls(&self) -> bool {
        false
    }

    /// Returns the store that holds all of the stage's state. A flow with durable links checkpoints its changes after
    /// each batch and restores it before the first batch.
    fn state(&mut self) -> Option<&mut StageState> {
        None
    }

    /// Returns the stage's keys, if it has a state for each.
    fn keys(&mut self) -> Option<&mut dyn KeyedState> {
        None
    }

    /// Called in a flow with durable links, after the [`state`](Self::state) is restored and before the first batch.
    /// Changes that it makes to the state are durable before that batch arrives.
    ///
    /// # Errors
    /// A state from which the stage cannot continue. It fails the flow.
    async fn resume(&mut self, _cx: &Context) -> Result<()> {
        Ok(())
    }

    /// Loads what may be faulty, such as code, before a flow counts as started. Not a stable interface.
    ///
    /// # Errors
    /// Any failure to load it. It fails the start of the flow.
    #[doc(hidden)]
    async fn load(&mut self, _cx: &Context) -> Result<()> {
        Ok(())
    }

    /// Returns how long the runtime should wait for a batch before it calls [`Stage::wake`], if at all. It asks after
    /// each call. See [`Timers`](super::Timers).
    fn next_wake(&mut self, _cx: &Context) -> Option<Duration> {
        None
    }

    /// Returns a future that ends when the stage has work that no batch or time announces. A flow then calls
    /// [`Stage::wake`]. It asks after each call, and may drop the future before its end. Not a stable interface.
    #[doc(hidden)]
    fn wake_signal(&mut self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Does the work that is due. Its items and state changes are checkpointed like those of a batch.
    ///
    /// # Errors
    /// Any processing failure. It fails the run or the flow.
    async fn wake(&mut self, _cx: &Context, _out: &mut dyn Emit) -> Result<()> {
        Ok(())
    }

    /// Called in place of [`Stage::finish`] when a flow stops and the [`state`](Self::state) stays for its next start.
    ///
    /// # Errors
    /// Any failure to release what the stage holds. It fails the flow.
    async fn pause(&mut self, _cx: &Context) -> Result<()> {
        Ok(())
    }

    /// Called when all inputs have ended. Emits the remaining items and returns the whole-value outputs.
    ///
    /// # Errors
    /// Any failure to close the stage.
    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs>;
}

/// Opens stages, one mutable instance per replica.
pub trait StageFactory: Send + Sync {
    /// Opens a stage. `inputs` holds the values of the inputs that are not streamed. Must not block.
    ///
    /// # Errors
    /// An invalid input.
    fn open(&self, inputs: Inputs, cx: &Context) -> Result<Box<dyn Stage>>;

    /// Returns the source that the node is in a flow if no link leads to it.
    fn as_source(&self) -> Option<Arc<dyn SourceFactory>> {
        None
    }

    /// Returns whether the stage has a state for each key, so that replicas need `partition_by`.
    fn is_keyed(&self) -> bool {
        false
    }
}

impl<F: Fn(Inputs, &Context) -> Result<Box<dyn Stage>> + Send + Sync> StageFactory for F {
    fn open(&self, inputs: Inputs, cx: &Context) -> Result<Box<dyn Stage>> {
        self(inputs, cx)
    }
}
