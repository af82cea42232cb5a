//! A node of a flow as a source.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result,
    node::{Backpressure, Emit, Item, Outputs, Progress, Source, SourceFactory},
};
use tokio::task::coop::consume_budget;

use super::{
    durable::Keeper,
    failure::Losses,
    member::{End, Member, guarded},
    outlets::Outlets,
    scope::Phase,
};
use crate::plan::FlowMember;

/// Why a source makes nothing for now.
enum Halt {
    /// That was all.
    End,
    /// The flow stops.
    Stop,
    Failure(Error),
}

impl Member {
    /// Makes items until the source ends, or the flow stops.
    pub(super) async fn make(&mut self, plan: &FlowMember, factory: &dyn SourceFactory) -> Result<End> {
        let (flow, mut attempt) = (Arc::clone(&self.flow), 0);
        loop {
            let mut source = tokio::select! {
                opened = self.open(|cx| factory.open(plan.inputs.clone(), cx)) => opened?,
                () = flow.reached(Phase::Stopping) => return Ok(End::Pause(Outputs::default())),
            };
            // Otherwise it begins from the start.
            let goes_on = match self.keeper.as_ref().and_then(|keeper| Some((source.state()?, keeper))) {
                Some((state, keeper)) => {
                    *state = keeper.state();
                    true
                }
                None => source.pressure() == Backpressure::Lossy,
            };
            self.inbox.renewal.allow(goes_on);
            let given = self.losses.figures.given();
            let error = match self.pull(&mut *source, &mut attempt).await? {
                Halt::End => return guarded(source.finish(&self.cx)).await.map(End::Last),
                Halt::Stop => return guarded(source.finish(&self.cx)).await.map(End::Pause),
                Halt::Failure(error) => error,
            };
            self.out.forget_kept(0);
            let begins_anew = !goes_on && self.losses.figures.given() > given;
            if begins_anew || error.kind() == ErrorKind::Cancelled {
                return Err(error);
            }
            attempt += 1;
            tokio::select! {
                paused = self.pause(error, attempt) => paused?,
                () = flow.reached(Phase::Stopping) => return Ok(End::Pause(Outputs::default())),
            }
        }
    }

    /// Has a source make items for as long as it does.
    ///
    /// # Errors
    /// Why its turns cannot be kept.
    async fn pull(&mut self, source: &mut dyn Source, attempt: &mut u32) -> Result<Halt> {
        while self.goes_on() {
            self.turn(None);
            let mut out = Pulled { out: &mut self.out, keeper: self.keeper.as_mut(), losses: &self.losses };
            let progress = match guarded(source.pull(&self.cx, &mut out)).await {
                Ok(progress) => progress,
                Err(error) => return Ok(Halt::Failure(error)),
            };
            if let Some(keeper) = &mut self.keeper {
                keeper.note(source.state());
                self.keep().await?;
            }
            if progress == Progress::End {
                return Ok(Halt::End);
            }
            *attempt = 0;
            consume_budget().await;
        }
        Ok(Halt::Stop)
    }
}

/// Where the items of a source go, which may want to know that they are safe.
struct Pulled<'m> {
    out: &'m mut Outlets,
    keeper: Option<&'m mut Keeper>,
    losses: &'m Losses,
}

#[async_trait]
impl Emit for Pulled<'_> {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        self.out.emit(port, items).await
    }

    fn room(&self) -> usize {
        self.keeper.as_ref().map_or(usize::MAX, |keeper| keeper.free())
    }

    async fn leave_out(&mut self, item: Item, error: Error) -> Result<()> {
        self.out.leave_out(item, error).await
    }

    async fn flush(&mut self) -> Result<()> {
        let Some(keeper) = &mut self.keeper else { return Ok(()) };
        let refuse = |error: &Error| self.losses.leave_out(1, error);
        keeper.commit(std::iter::empty(), self.out.take_kept(), None, refuse)?;
        keeper.written().await
    }
}
