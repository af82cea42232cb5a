//! Streaming forms of bodies: batches of items over bounded links, so that a 1 GB file needs no 1 GB.
//!
//! ```text
//! source ──batch──> link (bounded) ──batch──> stage ──batch──> link ──> ...
//!    ^                                           │ finish
//!    └────────── waits while the link is full    └──> whole-value outputs: counts, aggregates
//! ```
//! A batch is a list of items or, where both ends know them, [`Columns`].

use async_trait::async_trait;

use super::{Context, Inputs, Item, Outputs, StageState};
use crate::{Error, Result, columns::Columns};

/// Where items leave a source or a stage.
#[async_trait]
pub trait Emit: Send {
    /// Sends a batch from output port `port`, waiting while a link of that port is full.
    ///
    /// # Errors
    /// Kind `Cancelled` when the run stops.
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()>;

    /// How many items a source should emit at most in this pull, at least 1. A durable link stores the items of a pull together
    /// with the position of the source, so it exceeds its capacity if they are more.
    fn room(&self) -> usize {
        usize::MAX
    }

    /// Whether columns travel on as columns. If not, a source does better to make items.
    fn carries_columns(&self) -> bool {
        false
    }

    /// Sends the rows of `columns` from output port `port`; by default as items.
    ///
    /// # Errors
    /// As [`Emit::emit`].
    async fn emit_columns(&mut self, port: usize, columns: Columns) -> Result<()> {
        for items in columns.items() {
            self.emit(port, items).await?;
        }
        Ok(())
    }

    /// Leaves out an item that a stage cannot process, so that it goes on with the others.
    ///
    /// # Errors
    /// `error`, where a failure ends the work: in a run, and in a flow that is to end with the first one.
    async fn leave_out(&mut self, _item: Item, error: Error) -> Result<()> {
        Err(error)
    }

    /// Returns when what a source emitted so far is safe, as far as its links promise that. Whoever the items came from may be told
    /// then that they need not come again.
    ///
    /// # Errors
    /// Failing storage.
    async fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Whether a source has more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Pull again.
    More,
    /// That was all.
    End,
}

/// Whether a source can wait for its consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pressure {
    /// It makes nothing until it is pulled: files, queries.
    Pausable,
    /// The world goes on without it; what is not pulled in time is lost and counted: sensors.
    Lossy,
}

/// One opened source.
#[async_trait]
pub trait Source: Send {
    /// Makes the next batch and emits it; returns within a bounded time.
    ///
    /// # Errors
    /// Whatever reading can fail with; the run fails with it.
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress>;

    /// The outputs that are whole values, after the end: counts, positions.
    ///
    /// # Errors
    /// Whatever closing can fail with.
    async fn finish(&mut self, _cx: &Context) -> Result<Outputs> {
        Ok(Outputs::default())
    }

    /// Whether it can wait for its consumers.
    fn pressure(&self) -> Pressure {
        Pressure::Pausable
    }

    /// Where it keeps how far it is. A flow with durable links saves that with what was emitted and puts it back before the first
    /// pull, so that the source goes on where it was; without it, it begins anew.
    fn state(&mut self) -> Option<&mut StageState> {
        None
    }
}

/// Opens sources: one `&mut` instance for each replica.
pub trait SourceFactory: Send + Sync {
    /// Opens one; `inputs` are the values of its inputs. It may not block.
    ///
    /// # Errors
    /// A wrong input.
    fn open(&self, inputs: Inputs, cx: &Context) -> Result<Box<dyn Source>>;
}

impl<F: Fn(Inputs, &Context) -> Result<Box<dyn Source>> + Send + Sync> SourceFactory for F {
    fn open(&self, inputs: Inputs, cx: &Context) -> Result<Box<dyn Source>> {
        self(inputs, cx)
    }
}

/// One opened stage.
#[async_trait]
pub trait Stage: Send {
    /// Works on a batch that arrived at input `port`.
    ///
    /// # Errors
    /// Whatever the work can fail with; the run fails with it.
    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()>;

    /// Works on the rows of `columns`, which arrived at input `port`; by default as items.
    ///
    /// # Errors
    /// Those of [`Stage::process`] for the same rows.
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

    /// Whether it holds something of the items that it took, such as a sum or a file that is not complete: another one cannot go
    /// on in its place after a failure.
    fn keeps_state(&self) -> bool {
        true
    }

    /// Where it keeps all that it holds of the items that it took. A flow with durable links saves what changed there after each
    /// batch and puts it back before the first one.
    fn state(&mut self) -> Option<&mut StageState> {
        None
    }

    /// Called at durable links of a flow after the [`state`](Self::state) was put back, before the first batch. What it changes
    /// in the state is on disk before that batch arrives.
    ///
    /// # Errors
    /// A state that the stage cannot continue from; the flow fails with it.
    async fn resume(&mut self, _cx: &Context) -> Result<()> {
        Ok(())
    }

    /// Called once every input ended: emits what is left and gives the outputs that are whole values.
    ///
    /// # Errors
    /// Whatever closing can fail with.
    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs>;
}

/// Opens stages: one `&mut` instance for each replica.
pub trait StageFactory: Send + Sync {
    /// Opens one; `inputs` are the values of the inputs that are not streamed. It may not block.
    ///
    /// # Errors
    /// A wrong input.
    fn open(&self, inputs: Inputs, cx: &Context) -> Result<Box<dyn Stage>>;
}

impl<F: Fn(Inputs, &Context) -> Result<Box<dyn Stage>> + Send + Sync> StageFactory for F {
    fn open(&self, inputs: Inputs, cx: &Context) -> Result<Box<dyn Stage>> {
        self(inputs, cx)
    }
}
