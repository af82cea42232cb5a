//! Where items leave a node of a flow.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, Map, Path, Result, Value,
    exec::Clock,
    node::{Emit, Item, Origin},
};

use super::{failure::Losses, link::Producer, order::Turn};

/// A way from an output to the next node.
pub(super) struct Outlet {
    pub(super) output: usize,
    /// What of the value goes there, if it is not all of it.
    pub(super) path: Option<Path>,
    pub(super) link: Producer,
}

/// All ways out of a node. Links at which nobody waits come first, so that a slow node delays only who waits for it. What leaves
/// over durable links is held until the turn is written down.
pub(super) struct Outlets {
    outlets: Vec<Outlet>,
    /// Which outputs have durable links, and what left them in this turn.
    durable: Vec<bool>,
    kept: Vec<(usize, Item)>,
    losses: Arc<Losses>,
    clock: Arc<dyn Clock>,
    /// The number of the next item that has none.
    next: u64,
    /// The output of what the node fails with, if it has one.
    pub(super) errors: Option<usize>,
    /// Whose turn it is to send something, among replicas that keep an order.
    pub(super) turn: Option<Arc<Turn>>,
}

impl Outlets {
    pub(super) fn new(
        mut outlets: Vec<Outlet>,
        durable: Vec<bool>,
        losses: &Arc<Losses>,
        clock: &Arc<dyn Clock>,
        slot: usize,
    ) -> Self {
        outlets.sort_by_key(|outlet| outlet.link.waits());
        // Higher than the numbers of the same node before the last restart, and others than those of the next 8192 nodes.
        let now = u64::try_from(clock.now().unix_millis()).unwrap_or(0);
        let next = ((slot as u64) << 51).wrapping_add(now * 1000);
        let (losses, clock) = (Arc::clone(losses), Arc::clone(clock));
        Self { outlets, durable, kept: Vec::new(), losses, clock, next, errors: None, turn: None }
    }

    /// Whether a link leaves output `port`.
    pub(super) fn is_linked(&self, port: usize) -> bool {
        self.durable.get(port) == Some(&true) || self.outlets.iter().any(|outlet| outlet.output == port)
    }

    /// How many items were held in this turn so far.
    pub(super) fn kept(&self) -> usize {
        self.kept.len()
    }

    /// Forgets the items that were held after the first `left`.
    pub(super) fn forget_kept(&mut self, left: usize) {
        self.kept.truncate(left);
    }

    /// The items that were held in this turn, each with its output.
    pub(super) fn take_kept(&mut self) -> Vec<(usize, Item)> {
        std::mem::take(&mut self.kept)
    }

    /// Gives a number to the items that have none.
    fn stamp(&mut self, items: &mut [Item]) {
        let mut now = None;
        for item in items.iter_mut().filter(|item| item.origin.is_none()) {
            let at = *now.get_or_insert_with(|| self.clock.now());
            item.origin = Some(Origin { id: self.next, at });
            self.next += 1;
        }
    }
}

impl Outlets {
    /// Sends what the node failed with to whoever wants to know: the item, or nothing of a source.
    pub(super) async fn tell(&mut self, item: Item, error: &Error) -> Result<()> {
        let Some(port) = self.errors else { return Ok(()) };
        let entries = [
            ("code", Value::from(error.code())),
            ("message", error.message().into()),
            ("node", self.losses.node.clone().into()),
            ("item", item.value.clone()),
        ];
        let told: Map = entries.map(|(name, value)| (name.into(), value)).into_iter().collect();
        self.send(port, vec![item.with_value(told)]).await
    }

    /// Sends items to everybody behind `port`.
    async fn send(&mut self, port: usize, mut items: Vec<Item>) -> Result<()> {
        if let Some(turn) = &self.turn {
            turn.is_first().await;
        }
        self.stamp(&mut items);
        if self.durable.get(port) == Some(&true) {
            self.kept.extend(items.iter().map(|item| (port, item.clone())));
        }
        let last = self.outlets.iter().rposition(|outlet| outlet.output == port);
        for (at, outlet) in self.outlets.iter().enumerate().filter(|(_, outlet)| outlet.output == port) {
            let batch = if Some(at) == last { std::mem::take(&mut items) } else { items.clone() };
            let part = outlet.part(batch);
            if !part.is_empty() {
                outlet.link.send(part).await?;
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Emit for Outlets {
    async fn leave_out(&mut self, item: Item, error: Error) -> Result<()> {
        self.losses.leave_out(1, &error)?;
        self.tell(item, &error).await
    }

    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        if items.is_empty() {
            return Ok(());
        }
        self.losses.figures.gave(items.len());
        self.send(port, items).await
    }
}

impl Outlet {
    /// What of `items` goes this way: nothing of those that have nothing at the path.
    fn part(&self, mut items: Vec<Item>) -> Vec<Item> {
        if let Some(path) = &self.path {
            items.retain_mut(|item| match path.resolve(&item.value) {
                Ok(value) => {
                    item.value = value;
                    true
                }
                Err(_) => false,
            });
        }
        items
    }
}
