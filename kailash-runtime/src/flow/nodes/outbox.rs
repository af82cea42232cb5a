//! The outbox of a node, which sends its items to all outgoing links.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, Map, Path, Result, Text, Value,
    exec::{Clock, RetryPolicy},
    node::{Emit, Item, Origin, UnitKey},
};

use super::{
    dead_letter_writer::{DeadLetterWriter, LetterRoom},
    error_handling::{ErrorHandler, item_retry_delay},
    scope::FlowScope,
};
use crate::{
    flow::links::{replica_order::OrderTicket, routed_links::LinkSender},
    run::jitter,
};

/// Sees the items that a node emits. The arguments are its id, the index of the output, and the items.
pub(crate) type ItemObserver = dyn Fn(&Text, usize, &[Item]) + Send + Sync;

/// The id of an item is the slot of the replica that has created it, shifted by this, plus about its time.
const SLOT_SHIFT: u32 = 51;

/// Returns the slot of the replica that has created an item.
pub(in crate::flow) fn slot_of(origin: Origin) -> usize {
    let shifted = origin.id.wrapping_sub(origin.at.unix_micros().cast_unsigned());
    let rounded = shifted.wrapping_add(1 << (SLOT_SHIFT - 1)) >> SLOT_SHIFT;
    usize::try_from(rounded).unwrap_or(usize::MAX)
}

/// An in-memory link from an output to a downstream node, or the routed links to several.
pub(in crate::flow) struct OutputLink {
    pub(in crate::flow) output: usize,
    /// The part of each value to send, or `None` for the whole value.
    pub(in crate::flow) path: Option<Path>,
    pub(in crate::flow) producer: LinkSender,
}

/// All outgoing links of a node.
///
/// Non-blocking links come first, so that a slow consumer cannot delay them. Items for durable links are buffered until
/// the next checkpoint.
pub(in crate::flow) struct Outbox {
    links: Vec<OutputLink>,
    /// Which outputs have durable links, and the items that they emitted since the last checkpoint.
    durable: Vec<bool>,
    uncommitted: Vec<(usize, Item)>,
    /// The results of calls that are counted and not yet sent, by output.
    gathered: Vec<Vec<Item>>,
    errors: Arc<ErrorHandler>,
    clock: Arc<dyn Clock>,
    /// The id for the next item that has no origin.
    pub(in crate::flow) next_id: u64,
    /// The node's error output, if it has one.
    pub(in crate::flow) error_port: Option<usize>,
    /// The replica's ticket, if the replicas preserve the item order.
    pub(in crate::flow) ticket: Option<Arc<OrderTicket>>,
    /// The node's flow, if a failed item can stay in its link.
    pub(in crate::flow) holding_flow: Option<Arc<FlowScope>>,
    /// Set for a node with durable links, in a flow that has a folder for them.
    pub(in crate::flow) dead_letters: Option<DeadLetterWriter>,
    /// For each output, whether its lists are split into items.
    pub(in crate::flow) split_outputs: Vec<bool>,
    pub(in crate::flow) observer: Option<Arc<ItemObserver>>,
    /// Set for a stage that has a `retry`, or that groups calls.
    pub(in crate::flow) retry: Option<ItemRetry>,
}

/// What a stage needs to retry a single item by itself.
pub(in crate::flow) struct ItemRetry {
    pub(super) rule: RetryRule,
    pub(in crate::flow) flow: Arc<FlowScope>,
    pub(in crate::flow) unit: UnitKey,
    /// Whether the next start delivers the item again.
    pub(super) can_leave: bool,
}

/// Which failures of an item a stage retries by itself.
pub(super) enum RetryRule {
    /// Those that the node's `retry` allows. The flow retries a transient failure with the whole batch.
    Policy(RetryPolicy),
    /// Transient ones too, as for a call. The stage stands for calls, so its batch is never repeated.
    Calls(Option<RetryPolicy>),
}

impl Outbox {
    pub(in crate::flow) fn new(
        mut links: Vec<OutputLink>,
        durable: Vec<bool>,
        errors: &Arc<ErrorHandler>,
        clock: &Arc<dyn Clock>,
        slot: usize,
    ) -> Self {
        links.sort_by_key(|link| link.producer.is_blocking());
        // Ids exceed those of the same node before the last restart, and differ from those of the next 8192 nodes.
        let now = u64::try_from(clock.now().unix_millis()).unwrap_or(0);
        let next_id = ((slot as u64) << SLOT_SHIFT).wrapping_add(now * 1000);
        let errors = Arc::clone(errors);
        let clock = Arc::clone(clock);
        Self {
            links,
            gathered: vec![Vec::new(); durable.len()],
            durable,
            uncommitted: Vec::new(),
            errors,
            clock,
            next_id,
            error_port: None,
            ticket: None,
            holding_flow: None,
            dead_letters: None,
            split_outputs: Vec::new(),
            observer: None,
            retry: None,
        }
    }

    /// Whether output `port` has a link.
    pub(super) fn is_linked(&self, port: usize) -> bool {
        self.durable.get(port) == Some(&true) || self.links.iter().any(|link| link.output == port)
    }

    pub(super) fn has_durable_link(&self) -> bool {
        self.durable.contains(&true)
    }

    /// Returns the number of items buffered since the last checkpoint.
    pub(super) fn uncommitted_len(&self) -> usize {
        self.uncommitted.len()
    }

    /// Discards the buffered items after the first `len`.
    pub(super) fn truncate_uncommitted(&mut self, len: usize) {
        self.uncommitted.truncate(len);
    }

    /// Removes and returns the buffered items, each with its output.
    pub(super) fn take_uncommitted(&mut self) -> Vec<(usize, Item)> {
        std::mem::take(&mut self.uncommitted)
    }

    /// Assigns an id and a creation time to items that have no origin.
    fn assign_origins(&mut self, items: &mut [Item]) {
        let mut now = None;
        for item in items.iter_mut().filter(|item| item.origin.is_none()) {
            let at = *now.get_or_insert_with(|| self.clock.now());
            item.origin = Some(Origin { id: self.next_id, at });
            self.next_id += 1;
        }
    }
}

impl Outbox {
    /// Sends `error` and the failed item to the error output, if there is one. A source passes an empty item.
    pub(super) async fn send_error(&mut self, item: Item, error: &Error) -> Result<()> {
        let Some(port) = self.error_port else { return Ok(()) };
        let entries = [
            ("code", Value::from(error.code())),
            ("message", error.message().into()),
            ("node", self.errors.node.clone().into()),
            ("item", item.value.clone()),
        ];
        let report: Map = entries.map(|(name, value)| (name.into(), value)).into_iter().collect();
        self.send(port, vec![item.with_value(report)]).await
    }

    /// Gives up an item: it leaves by the error output, becomes a dead letter, or is dropped. `joined` holds the values
    /// of all inputs if there are several.
    ///
    /// # Errors
    /// `error`, if it must fail the flow; code `flow.left` if the flow stops while the item has to wait.
    pub(in crate::flow) async fn fail(
        &mut self,
        item: Item,
        joined: Option<&[(usize, Value)]>,
        error: Error,
    ) -> Result<()> {
        if let Some(flow) = &self.holding_flow {
            flow.wait_to_drop(&self.errors.counters, &error).await?;
        }
        self.drop_failed(item, joined, error, LetterRoom::All).await
    }

    /// Counts a failed `item`, and sends it by the output `error` or stores it as a dead letter.
    async fn drop_failed(
        &mut self,
        item: Item,
        joined: Option<&[(usize, Value)]>,
        error: Error,
        room: LetterRoom,
    ) -> Result<()> {
        let is_handled = self.error_port.is_some_and(|port| self.is_linked(port));
        if let Some(letters) = self.dead_letters.as_mut().filter(|_| !is_handled && !self.errors.fail_fast) {
            letters.store(&item, joined, &error, room).await?;
        }
        self.errors.record_failure(1, &error).map_err(|error| error.with_item(&item.value))?;
        if is_handled {
            self.errors.counters.record_handled();
        }
        self.send_error(item, &error).await
    }

    /// Takes the `outputs` of a call, by port. Returns as how many items they count: as many as the longest holds.
    pub(super) fn gather(&mut self, outputs: &mut [Vec<Item>]) -> usize {
        let mut count = 0;
        for (port, items) in outputs.iter_mut().enumerate() {
            self.split(port, items);
            count = count.max(items.len());
            self.gathered[port].append(items);
        }
        self.errors.counters.record_emitted(count);
        count
    }

    pub(super) fn gathered_len(&self, port: usize) -> usize {
        self.gathered[port].len()
    }

    pub(super) async fn send_gathered(&mut self) -> Result<()> {
        for port in 0..self.gathered.len() {
            let items = std::mem::take(&mut self.gathered[port]);
            if !items.is_empty() {
                self.send(port, items).await?;
            }
        }
        Ok(())
    }

    /// Emits the gathered items of `port` to the caller instead of the links.
    pub(super) fn publish_gathered(&mut self, port: usize) -> Vec<Item> {
        let mut items = std::mem::take(&mut self.gathered[port]);
        self.publish(port, &mut items);
        items
    }

    /// Replaces each list with its elements, if the links of `port` take those.
    fn split(&self, port: usize, items: &mut Vec<Item>) {
        if self.split_outputs.get(port) == Some(&true) {
            let elements = |item: &Item| {
                let values = item.value.as_list().unwrap_or(std::slice::from_ref(&item.value));
                values.iter().map(|value| item.with_value(value.clone())).collect::<Vec<_>>()
            };
            *items = items.iter().flat_map(elements).collect();
        }
    }

    async fn send(&mut self, port: usize, mut items: Vec<Item>) -> Result<()> {
        if let Some(ticket) = &self.ticket {
            ticket.wait_until_first().await;
        }
        self.publish(port, &mut items);
        self.deliver(port, items).await
    }

    /// Gives new items their identity, and shows them to all who watch the node.
    fn publish(&mut self, port: usize, items: &mut [Item]) {
        if let Some(observe) = &self.observer {
            observe(&self.errors.node, port, items);
        }
        self.assign_origins(items);
        self.errors.counters.first_items.record(port, items);
        self.errors.counters.recent_items.record(port, items, &*self.clock);
        self.errors.counters.taps.offer(port, items, || self.clock.now());
    }

    /// Sends published items over all links of `port`.
    pub(super) async fn deliver(&mut self, port: usize, mut items: Vec<Item>) -> Result<()> {
        let last = self.links.iter().rposition(|link| link.output == port);
        if self.durable.get(port) == Some(&true) {
            let stored = if last.is_some() { items.clone() } else { std::mem::take(&mut items) };
            self.uncommitted.extend(stored.into_iter().map(|item| (port, item)));
        }

        for (index, link) in self.links.iter().enumerate().filter(|(_, link)| link.output == port) {
            let batch = if Some(index) == last { std::mem::take(&mut items) } else { items.clone() };
            let projected = link.project(batch);
            if !projected.is_empty() {
                link.producer.send(projected).await?;
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Emit for Outbox {
    async fn leave_out(&mut self, item: Item, error: Error) -> Result<()> {
        self.fail(item, None, error).await
    }

    async fn leave_out_late(&mut self, item: Item, error: Error) -> Result<()> {
        self.drop_failed(item, None, error, LetterRoom::Half).await
    }

    fn retries_items(&self) -> bool {
        self.retry.is_some()
    }

    async fn wait_to_retry(&mut self, attempt: u32, error: &Error) -> Result<bool> {
        let Some(retry) = &self.retry else { return Ok(false) };
        let random = jitter(retry.flow.id, retry.unit, attempt);
        let delay = match &retry.rule {
            RetryRule::Policy(policy) => policy.next_delay(attempt, error, random),
            RetryRule::Calls(policy) => item_retry_delay(error, attempt, policy.as_ref(), random),
        };
        let Some(delay) = delay else { return Ok(false) };

        self.errors.record_retry(attempt, error);
        retry.flow.wait_to_retry(delay, retry.can_leave).await?;
        Ok(true)
    }

    async fn emit(&mut self, port: usize, mut items: Vec<Item>) -> Result<()> {
        self.split(port, &mut items);
        if items.is_empty() {
            return Ok(());
        }
        self.errors.counters.record_emitted(items.len());
        self.send(port, items).await
    }
}

impl OutputLink {
    /// Replaces each value with its part at the link's path. Drops items that have no such part.
    fn project(&self, mut items: Vec<Item>) -> Vec<Item> {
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
