//! Decides what may still run while the sagas of a run, or of an abandoned item, compensate.
//!
//! ```text
//! in an interrupted frame, a unit                         it
//!   outside a saga, or in one that has not begun          never runs
//!   in an action that has not begun, or that waits        fails, so that its saga compensates
//!   in an action that has begun                           runs, because half an action has no compensation
//!   in a compensation, or between the steps               runs
//! ```
//! No frame is dropped, so a resumed run can still replay the results that lead to its sagas.

use std::{collections::HashSet, iter::successors};

use kailash_core::{
    Error, ErrorKind, Retry,
    node::{Effect, SagaPart, UnitKey},
};

use super::{frame::Frame, state::Schedule};

/// Why sagas compensate although none of their steps has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interruption {
    Cancellation,
    Timeout,
    /// A node outside the saga has failed.
    Failure,
}

impl Interruption {
    /// Returns the error of an action that may neither begin nor wait.
    fn error(self) -> Error {
        let message = match self {
            Self::Cancellation => "the run was cancelled",
            Self::Timeout => "the run timed out",
            Self::Failure => "another node failed",
        };
        Error::new(ErrorKind::Cancelled, SagaPart::INTERRUPTED, message).with_retry(Retry::Never)
    }
}

/// What becomes of a unit that is ready or waits.
pub(crate) enum Verdict {
    Run,
    /// It is part of an action in flight. It runs, but fails with this error instead of waiting.
    Finish(Error),
    Fail(Error),
    /// It gets no outcome.
    Drop,
}

/// How far the frame of a saga or of an action has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SagaProgress {
    #[default]
    NotBegun,
    Begun,
    Ended,
}

/// The sagas of a run that compensates when it is interrupted.
#[derive(Default)]
pub(super) struct Sagas {
    /// The frames of the sagas that have begun and not ended.
    open: HashSet<u32>,
    /// Whether a frame was interrupted since the driver last asked.
    has_new_interruption: bool,
    /// Whether an interruption has failed an action.
    has_failed_action: bool,
}

/// Returns whether a saga that failed with `error` has left effects that a person must look at.
pub(crate) fn leaves_effects(error: &Error) -> bool {
    [SagaPart::COMPENSATION_FAILED, SagaPart::IN_DOUBT].contains(&error.code())
}

impl Schedule {
    /// Makes a failure that ends the run interrupt it, instead of stopping it.
    pub(crate) fn enable_compensation(&mut self) {
        self.sagas = Some(Box::default());
    }

    /// Ends the run once its sagas have compensated. Only the first cause counts.
    pub(crate) fn interrupt(&mut self, cause: Interruption) {
        self.interrupt_frame(0, cause);
    }

    /// Returns why the run was interrupted, if it was.
    pub(crate) fn interruption(&self) -> Option<Interruption> {
        self.frames[0].as_ref()?.interruption
    }

    /// Returns whether the run or an item was interrupted since the last call.
    pub(crate) fn take_new_interruption(&mut self) -> bool {
        self.sagas.as_mut().is_some_and(|sagas| std::mem::take(&mut sagas.has_new_interruption))
    }

    /// Returns whether a saga has begun and not ended.
    pub(crate) fn has_open_saga(&self) -> bool {
        self.sagas.as_ref().is_some_and(|sagas| !sagas.open.is_empty())
    }

    /// Returns whether the interruption of the run came too late to keep any node from running.
    pub(crate) fn has_outrun_interruption(&self) -> bool {
        let is_finished = self.frames[0].as_ref().is_some_and(|root| root.remaining == 0);
        is_finished && self.sagas.as_ref().is_some_and(|sagas| !sagas.has_failed_action)
    }

    /// Notes that `unit` runs or has run, so that its sagas and its actions have begun.
    pub(crate) fn begin(&mut self, unit: UnitKey, effect: Effect) {
        let Some(sagas) = &mut self.sagas else { return };
        let mut next = Some(unit.frame);
        while let Some(number) = next
            && let Some(frame) = self.frames[number as usize].as_mut()
        {
            next = frame.parent.map(|parent| parent.frame);
            match self.plan.scopes[frame.scope as usize].saga_part {
                _ if frame.saga_progress != SagaProgress::NotBegun => {}
                Some(SagaPart::Whole) => {
                    frame.saga_progress = SagaProgress::Begun;
                    sagas.open.insert(number);
                }
                // An action that has only computed can still fail without leaving anything behind.
                Some(SagaPart::Action) if effect != Effect::Pure => frame.saga_progress = SagaProgress::Begun,
                _ => {}
            }
        }
    }

    /// Decides what becomes of `unit`; see the table above.
    pub(crate) fn verdict(&self, unit: UnitKey) -> Verdict {
        let mut innermost = None;
        let mut is_in_open_saga = false;
        for (_, frame) in self.enclosing_frames(unit.frame) {
            match self.plan.scopes[frame.scope as usize].saga_part {
                Some(SagaPart::Compensation) => return Verdict::Run,
                Some(part) => {
                    innermost.get_or_insert((part, frame.saga_progress));
                    is_in_open_saga |= part == SagaPart::Whole && frame.saga_progress == SagaProgress::Begun;
                }
                None => {}
            }

            let Some(cause) = frame.interruption else { continue };
            return match innermost {
                _ if !is_in_open_saga => Verdict::Drop,
                Some((SagaPart::Whole, _)) => Verdict::Run,
                Some((_, SagaProgress::Begun)) => Verdict::Finish(cause.error()),
                _ => Verdict::Fail(cause.error()),
            };
        }
        Verdict::Run
    }

    /// Lets the sagas in the item at frame `number` compensate, apart from the foreach that has abandoned it. Returns
    /// `false` if the item has no saga.
    pub(super) fn detach_sagas(&mut self, number: u32) -> bool {
        let Some(frame) = self.frames[number as usize].as_mut() else { return false };
        if self.sagas.is_none() || !self.plan.scopes[frame.scope as usize].has_saga {
            return false;
        }

        frame.parent = None;
        self.interrupt_frame(number, Interruption::Failure);
        true
    }

    /// Returns whether frame `number` lies in an item that its foreach has abandoned.
    pub(super) fn is_detached(&self, number: u32) -> bool {
        self.sagas.is_some() && self.enclosing_frames(number).last().is_some_and(|(top, _)| top != 0)
    }

    /// Notes the failure of `unit`. Between the steps of a saga, no compensation follows it.
    pub(super) fn note_saga_failure(&mut self, unit: UnitKey, error: &Error) {
        let Some(sagas) = &mut self.sagas else { return };
        sagas.has_failed_action |= error.code() == SagaPart::INTERRUPTED;
        self.end_saga(unit.frame);
    }

    /// Stops waiting for frame `number`, if it is a saga.
    pub(super) fn end_saga(&mut self, number: u32) {
        if let Some(sagas) = &mut self.sagas
            && sagas.open.remove(&number)
            && let Some(frame) = self.frames[number as usize].as_mut()
        {
            frame.saga_progress = SagaProgress::Ended;
        }
    }

    fn interrupt_frame(&mut self, number: u32, cause: Interruption) {
        if let (Some(sagas), Some(frame)) = (&mut self.sagas, self.frames[number as usize].as_mut())
            && frame.interruption.is_none()
        {
            frame.interruption = Some(cause);
            sagas.has_new_interruption = true;
        }
    }

    /// Iterates from frame `number` outwards.
    fn enclosing_frames(&self, number: u32) -> impl Iterator<Item = (u32, &Frame)> {
        let numbered = |number: u32| Some((number, self.frames[number as usize].as_deref()?));
        successors(numbered(number), move |(_, frame)| numbered(frame.parent?.frame))
    }
}
