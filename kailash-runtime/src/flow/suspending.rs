//! A node of a flow whose whole form suspends, such as `Delay`: it holds each item until its time, and takes others meanwhile.
//!
//! ```text
//! link ──> call ──suspends──> [ DelayQueue ] ──due──> call again ──> link
//! ```
//! At durable links, taking items and releasing them are turns like any other. After a crash an item is therefore in exactly one
//! place: the incoming link, the queue, or the outgoing link.

use std::sync::Arc;

use kailash_core::{
    Error, Result,
    node::{Item, Outputs, Wake},
};
use tokio::time::{Instant, sleep_until};

use super::{
    delay_queue::{DelayQueue, DelayedItem},
    durable::Keeper,
    joined::Joined,
    lifted::Lifted,
    member::{End, Member},
    portion::Portion,
    scope::Phase,
};
use crate::run::log_deferred_warning;

impl Member {
    /// Calls a whole form with each item, and again at the time that it asks for.
    pub(super) async fn call_suspending(&mut self, lifted: &Lifted<'_>) -> Result<End> {
        self.cx = self.cx.clone().for_stream();
        let (flow, plan) = (Arc::clone(&self.flow), lifted.plan);
        let mut queue = DelayQueue::restore(self.keeper.as_ref().map(Keeper::state), flow.clock.now())?;
        let mut joins = (plan.ports.len() > 1).then(|| Joined::new(&plan.ports, plan.flow.join));
        let is_saved = self.keeper.is_some();
        self.inbox.renewal.allow(is_saved && joins.is_none());
        // Replicas keep an order only if each finishes with an item before it takes the next one.
        let is_serial = plan.flow.in_order && plan.replicas > 1;
        let mut portion = if plan.has_effects || is_serial { Portion::ONE } else { Portion::SOME };
        let mut outputs = vec![Vec::new(); plan.outputs.len()];
        let mut has_input = true;
        let pauses = loop {
            // A node that pauses releases nothing more: it saves all that still arrives for the next start.
            let pauses = self.pauses();
            let deadline = queue.next_deadline().filter(|_| !pauses);
            if !has_input && deadline.is_none() {
                break pauses;
            }
            self.inbox.holds_items = deadline.is_some();
            let is_full = deadline.is_some() && (is_serial || queue.is_full());
            tokio::select! {
                biased;
                () = flow.reached(Phase::Stopping), if is_saved && !pauses => continue,
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    portion.begin();
                    for _ in 0..self.fitting(portion.most) {
                        let Some(delayed) = queue.pop_due() else { break };
                        self.turn(None);
                        self.call_or_hold(lifted, delayed, true, &mut queue, &mut outputs).await?;
                    }
                }
                taken = self.next(portion.most), if has_input && !is_full => {
                    let Some((port, items)) = taken? else {
                        has_input = false;
                        continue;
                    };
                    portion.begin();
                    for item in items {
                        let (joined, dropped) = joins.as_mut().map_or((None, 0), |joins| joins.add(port, &item));
                        self.losses.figures.missed(dropped);
                        if joins.is_none() || joined.is_some() {
                            let delayed = DelayedItem { item, joined };
                            self.call_or_hold(lifted, delayed, false, &mut queue, &mut outputs).await?;
                            self.turn(None);
                        }
                    }
                }
            }
            portion.end();
            if let Some(keeper) = &mut self.keeper {
                keeper.note(queue.state());
            }
            self.keep().await?;
            if plan.has_effects {
                self.written().await?;
            }
        };
        self.losses.figures.missed(joins.map_or(0, |joins| joins.left()));
        log_deferred_warning(&self.cx);
        Ok(if pauses { End::Pause(Outputs::default()) } else { End::Last(Outputs::default()) })
    }

    /// Calls the node with one item, and puts that into `queue` if the node suspends.
    async fn call_or_hold(
        &mut self,
        lifted: &Lifted<'_>,
        delayed: DelayedItem,
        is_due: bool,
        queue: &mut DelayQueue,
        outputs: &mut [Vec<Item>],
    ) -> Result<()> {
        match self.call_item(lifted, (&delayed.item, delayed.joined.as_deref()), is_due, outputs).await? {
            None => Ok(()),
            Some(Wake::At(due)) => queue.push(delayed, due, self.flow.clock.now()),
            Some(Wake::Signal(_) | Wake::Either { .. }) => {
                let error = Error::invalid(
                    "flow.stage",
                    "this node waits for a signal, and only runs receive signals",
                );
                Err(error.with_hint("move it into a workflow that a host runs"))
            }
        }
    }
}
