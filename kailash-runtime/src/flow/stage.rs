//! A node of a flow as a stage, or as its whole form.

use std::{collections::VecDeque, time::Instant};

use kailash_core::{
    Error, ErrorKind, Result, Value,
    node::{Emit, Item, Outputs, Stage, StageFactory, Wake},
};

use super::{
    failure::again,
    joined::Joined,
    lifted::Lifted,
    member::{End, Member, guarded},
    portion::{Portion, TURN},
};
use crate::{plan::FlowMember, run::log_deferred_warning};

impl Member {
    /// Works on batches of items.
    pub(super) async fn process(&mut self, plan: &FlowMember, factory: &dyn StageFactory) -> Result<End> {
        let mut stage = self.open_stage(plan, factory).await?;
        self.inbox.renewal.allow(self.can_go_back(&mut *stage));
        // What the stage prepared when it resumed, such as a new file, must be known after a crash in its first turn.
        self.write(None)?;
        self.written().await?;
        let competes = plan.competes() && !self.inbox.is_durable();
        let mut portion = if competes { Portion::SOME } else { Portion::ALL };
        while let Some((port, items)) = self.next(portion.most).await? {
            portion.begin();
            if self.can_go_back(&mut *stage) {
                if let Err(error) = self.attempt(&mut *stage, port, items.clone()).await {
                    self.rescue(&mut stage, (plan, factory), (port, items), error).await?;
                }
            } else {
                self.cx.check()?;
                guarded(stage.process(port, items, &self.cx, &mut self.out)).await?;
            }
            portion.end();
            self.keep().await?;
            if plan.has_effects {
                self.written().await?;
            }
        }
        match (self.pauses(), stage.state().is_some()) {
            // What it has kept waits for the next start.
            (true, true) => Ok(End::Pause(Outputs::default())),
            (true, false) => guarded(stage.finish(&self.cx, &mut self.out)).await.map(End::Pause),
            (false, _) => guarded(stage.finish(&self.cx, &mut self.out)).await.map(End::Last),
        }
    }

    /// Opens a stage with the state that was kept.
    async fn open_stage(&mut self, plan: &FlowMember, factory: &dyn StageFactory) -> Result<Box<dyn Stage>> {
        let mut stage = self.open(|cx| factory.open(plan.inputs.clone(), cx)).await?;
        if self.inbox.is_on_cycle() && stage.keeps_state() && stage.state().is_none() {
            let message =
                "this node emits its result when its input ends, and on a cycle no node would receive it";
            return Err(Error::invalid("flow.state", message).with_hint("take it out of the cycle"));
        }
        let Some(keeper) = &mut self.keeper else { return Ok(stage) };
        if let Some(state) = stage.state() {
            *state = keeper.state();
            guarded(stage.resume(&self.cx)).await?;
            keeper.note(stage.state());
        } else if stage.keeps_state() && self.inbox.is_durable() {
            let message = "this node keeps unsaved state, which a crash would lose; a durable link does not deliver its items again";
            return Err(Error::invalid("flow.state", message).with_hint("make its link `reliable`"));
        }
        Ok(stage)
    }

    /// Whether another stage can go on from before a turn that fails.
    fn can_go_back(&self, stage: &mut dyn Stage) -> bool {
        !stage.keeps_state() || self.keeper.is_some() && stage.state().is_some()
    }

    /// Processes items, all or none as far as what is kept goes.
    async fn attempt(&mut self, stage: &mut dyn Stage, port: usize, items: Vec<Item>) -> Result<()> {
        self.cx.check()?;
        let kept = self.out.kept();
        let done = guarded(stage.process(port, items, &self.cx, &mut self.out)).await;
        match (&done, &mut self.keeper) {
            (Ok(()), Some(keeper)) => keeper.note(stage.state()),
            (Err(_), Some(_)) => self.out.forget_kept(kept),
            _ => {}
        }
        done
    }

    /// Does what is left to do of `items`, with which the stage failed: tries again what may pass, and finds those items that it
    /// fails with.
    async fn rescue(
        &mut self,
        stage: &mut Box<dyn Stage>,
        (plan, factory): (&FlowMember, &dyn StageFactory),
        (port, items): (usize, Vec<Item>),
        mut error: Error,
    ) -> Result<()> {
        let (mut left, mut attempt) = (VecDeque::from([items]), 1);
        while !left.is_empty() {
            if error.kind() == ErrorKind::Cancelled {
                return Err(error);
            }
            match again(&error, attempt, plan.options.retry.as_ref(), self.chance(attempt)) {
                Some(wait) => self.wait(wait).await?,
                None => {
                    let mut alone = left.pop_front().unwrap_or_default();
                    if alone.len() == 1
                        && let Some(item) = alone.pop()
                    {
                        self.out.leave_out(item, error.clone()).await?;
                    }
                    alone.into_iter().rev().for_each(|item| left.push_front(vec![item]));
                    attempt = 0;
                    self.turn(None);
                }
            }
            *stage = self.open_stage(plan, factory).await?;
            while let Some(items) = left.front() {
                match self.attempt(&mut **stage, port, items.clone()).await {
                    Ok(()) => {
                        (_, attempt) = (left.pop_front(), 0);
                        self.turn(None);
                    }
                    Err(failed) => {
                        (error, attempt) = (failed, attempt + 1);
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Calls a whole form with each item.
    pub(super) async fn call(&mut self, lifted: &Lifted<'_>) -> Result<End> {
        self.cx = self.cx.clone().for_stream();
        let mut given: Vec<Vec<Item>> = vec![Vec::new(); lifted.plan.outputs.len()];
        // What acts on the world does so again after a crash, for the items of one turn: it has one item.
        let acts = lifted.plan.has_effects;
        // Positions and fingerprints cover all items that were taken, so no part of such a turn may be written alone.
        let is_atomic = self.inbox.is_durable() || self.keeper.is_some() && self.known.is_some();
        let mut portion = match is_atomic {
            true if acts => Portion::ONE,
            false if !lifted.plan.competes() => Portion::ALL,
            _ => Portion::SOME,
        };
        let ports = &lifted.plan.ports;
        let mut joins = (ports.len() > 1).then(|| Joined::new(ports, lifted.plan.flow.join));
        self.inbox.renewal.allow(joins.is_none());
        while let Some((port, items)) = self.next(portion.most).await? {
            portion.begin();
            let mut began = Instant::now();
            for item in items {
                let joined = match joins.as_mut().map(|joins| joins.add(port, &item)) {
                    Some((joined, given_up)) => {
                        self.losses.figures.missed(given_up);
                        let Some(joined) = joined else { continue };
                        Some(joined)
                    }
                    None => None,
                };
                self.call_item(lifted, (&item, joined.as_deref()), false, &mut given).await?;
                if self.keeper.is_some() && !is_atomic && (acts || began.elapsed() > TURN) {
                    self.keep().await?;
                    began = Instant::now();
                }
                self.turn(None);
            }
            portion.end();
            self.keep().await?;
            if acts {
                self.written().await?;
            }
        }
        self.losses.figures.missed(joins.map_or(0, |joins| joins.left()));
        log_deferred_warning(&self.cx);
        let nothing = Outputs::default();
        Ok(if self.pauses() { End::Pause(nothing) } else { End::Last(nothing) })
    }

    /// Calls a whole form with one item, retries as its failures allow, and emits its outputs. Returns what the node waits
    /// for if it suspends. The arguments are those of [`Lifted::call`].
    pub(super) async fn call_item(
        &mut self,
        lifted: &Lifted<'_>,
        (item, joined): (&Item, Option<&[(usize, Value)]>),
        is_due: bool,
        outputs: &mut [Vec<Item>],
    ) -> Result<Option<Wake>> {
        let mut attempt = 0;
        let wake = loop {
            // A body that computes or blocks never yields, so the task would not notice by itself that the flow was cancelled.
            self.cx.check()?;
            let error = match guarded(lifted.call(item, joined, is_due, &self.cx, outputs)).await {
                Ok(wake) => break wake,
                Err(error) if error.kind() == ErrorKind::Cancelled => return Err(error),
                Err(error) => error,
            };
            attempt += 1;
            let retry = lifted.plan.options.retry.as_ref();
            let Some(wait) = again(&error, attempt, retry, self.chance(attempt)) else {
                self.out.leave_out(item.clone(), error).await?;
                break None;
            };
            self.wait(wait).await?;
        };
        // At once: the next item may take its time.
        for (port, items) in outputs.iter_mut().enumerate().filter(|(_, items)| !items.is_empty()) {
            self.out.emit(port, std::mem::take(items)).await?;
        }
        Ok(wake)
    }
}
