//! The inbox of a node, which receives items from all its incoming links.

mod merging;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::Poll,
};

use kailash_core::{Result, RunId, Text, expr::Selector, node::Item};
use tokio::sync::{Notify, futures::OwnedNotified};

use super::{mailbox::Mailbox, reload::NodeReload, upstream::ReplicaProgress};
use crate::flow::{
    links::{
        cycle_termination::CycleMember, memory_receiver::MemoryReceiver, partitioning::Partitioner,
        replica_order::OrderTicket,
    },
    storage::{
        carried_key::take_carried_key,
        durable::{LedgerPoll, LedgerSubscription},
    },
};

/// The receiving end of a link of any kind.
pub(in crate::flow) enum InputLink {
    Memory(MemoryReceiver),
    /// The partition of one replica.
    Partition(Arc<Partitioner>, usize),
    Durable(Box<LedgerSubscription>),
}

impl InputLink {
    /// Whether the producer is on the same cycle.
    fn is_on_cycle(&self) -> bool {
        match self {
            Self::Memory(link) => link.is_on_cycle(),
            Self::Partition(partitioner, _) => partitioner.is_on_cycle(),
            Self::Durable(_) => false,
        }
    }
}

/// A batch of items received from one link.
pub(in crate::flow) struct ReceivedBatch {
    /// The input that the link leads to.
    pub(in crate::flow) input: usize,
    pub(in crate::flow) items: Vec<Item>,
    /// The number of items that the link dropped before these.
    pub(in crate::flow) dropped: u64,
    /// Set if the link is durable.
    pub(in crate::flow) origin: Option<DurableOrigin>,
    /// Whether it is a test item, which no link has carried.
    pub(super) is_injected: bool,
}

/// The position of a batch on a durable link.
#[derive(Clone)]
pub(in crate::flow) struct DurableOrigin {
    /// The number of the link, from 1.
    pub(in crate::flow) link: u32,
    /// The number of items consumed from the link before the batch.
    pub(in crate::flow) offset: u64,
    /// The flow that owns the ledger. It can differ from this flow if the upstream node is remote.
    pub(in crate::flow) flow: Option<RunId>,
    /// The session of the upstream node that wrote the last item of the batch.
    pub(in crate::flow) session: Option<RunId>,
    /// The idempotency key that the item had before a change moved it to a backlog.
    pub(super) carried_key: Option<Text>,
}

/// All incoming links of a node.
pub(in crate::flow) struct Inbox {
    /// The links, each with the input that it leads to.
    links: Vec<(usize, InputLink)>,
    wakeup: Arc<Notify>,
    /// The link to poll next.
    next_link: usize,
    /// Whether the inbox has stopped reading durable links.
    paused: bool,
    /// The node's membership in a cycle, if it is on one.
    pub(in crate::flow) cycle: Option<CycleMember>,
    /// Whether the node holds items that it will still emit, so that its cycle must not terminate.
    pub(super) holds_items: bool,
    /// The replica's ticket, if the replicas preserve the item order.
    pub(in crate::flow) ticket: Option<Arc<OrderTicket>>,
    /// The node's pending reload, if any.
    pub(in crate::flow) reload: Arc<NodeReload>,
    pub(in crate::flow) mailbox: Arc<Mailbox>,
    /// What the stages behind the replica see of it.
    pub(in crate::flow) progress: Arc<ReplicaProgress>,
    /// Whether the drain of the flow has been given up.
    pub(in crate::flow) is_drain_over: Arc<AtomicBool>,
    /// Whether a backlog may still have items.
    has_backlogs: bool,
    /// Whether a batch takes items from all durable links of its input, because each batch costs the node a sync.
    pub(super) merges_links: bool,
    /// Whether the last such batch has taken all that was on disk.
    pub(super) was_caught_up: bool,
    /// The durable links of the last batch, in the order of their items. After a crash, those of the interrupted one.
    batch_links: Vec<usize>,
}

impl Inbox {
    /// Creates an inbox for `links`, which notify `wakeup`.
    pub(in crate::flow) fn new(links: Vec<(usize, InputLink)>, wakeup: &Arc<Notify>) -> Self {
        let wakeup = Arc::clone(wakeup);
        let reload = Arc::default();
        let is_backlog =
            |link: &InputLink| matches!(link, InputLink::Durable(link) if link.backlog_rank.is_some());
        let has_backlogs = links.iter().any(|(_, link)| is_backlog(link));
        Self {
            links,
            wakeup,
            next_link: 0,
            paused: false,
            cycle: None,
            holds_items: false,
            ticket: None,
            reload,
            mailbox: Arc::default(),
            progress: Arc::default(),
            is_drain_over: Arc::default(),
            has_backlogs,
            merges_links: false,
            was_caught_up: false,
            batch_links: Vec::new(),
        }
    }

    /// Returns the durable links.
    pub(in crate::flow) fn durable_links(&mut self) -> impl Iterator<Item = &mut LedgerSubscription> {
        self.links.iter_mut().filter_map(|(_, link)| match link {
            InputLink::Durable(link) => Some(&mut **link),
            InputLink::Memory(_) | InputLink::Partition(..) => None,
        })
    }

    /// Whether there are durable links.
    pub(in crate::flow) fn has_durable_links(&self) -> bool {
        self.links.iter().any(|(_, link)| matches!(link, InputLink::Durable(_)))
    }

    /// Whether there are links, and all of them are durable.
    pub(in crate::flow) fn has_only_durable_links(&self) -> bool {
        !self.links.is_empty() && self.links.iter().all(|(_, link)| matches!(link, InputLink::Durable(_)))
    }

    /// Whether the node is on a cycle.
    pub(in crate::flow) fn is_on_cycle(&self) -> bool {
        self.cycle.is_some()
    }

    /// Stops reading durable links, except those that are drained. Their items stay in the ledgers.
    pub(super) fn pause(&mut self) {
        self.paused = true;
    }

    /// Replaces the selector of the routed links. Without one, they carry all items.
    pub(super) fn select(&mut self, selector: Option<&Selector>) {
        for (_, link) in &mut self.links {
            match link {
                InputLink::Memory(MemoryReceiver::Local(link)) => link.select(selector),
                InputLink::Durable(link) => link.select(selector),
                InputLink::Memory(MemoryReceiver::Remote(_)) | InputLink::Partition(..) => {}
            }
        }
    }

    /// Lets all items in, because the next plan may choose others. Returns whether the node can switch to that plan.
    ///
    /// A link in memory cannot bring back what was left out between its items, so the present plan must judge those too.
    async fn prepare_reload(&mut self) -> Result<bool> {
        for link in self.durable_links() {
            link.pass_left_out().await?;
        }
        self.select(None);
        Ok(!self.links.iter().any(|(_, link)| {
            matches!(link, InputLink::Memory(MemoryReceiver::Local(link)) if link.has_selected_items())
        }))
    }

    /// Whether the inbox reads its active links to their end, even when the flow stops.
    pub(super) fn drains_on_stop(&self) -> bool {
        self.paused || !self.has_durable_links()
    }

    /// Whether `link` is left alone, because the inbox is paused.
    fn is_paused(&self, link: &LedgerSubscription) -> bool {
        self.paused && (!link.is_drained || self.is_drain_over.load(Relaxed))
    }

    /// Returns the index of the link that repeats an interrupted batch. All others wait for it.
    pub(in crate::flow) fn repeating_link(&self) -> Option<usize> {
        self.batch_links.iter().copied().find(|index| {
            matches!(&self.links[*index].1, InputLink::Durable(link) if link.is_repeating() && !self.is_paused(link))
        })
    }

    /// Whether the link at `index` must wait for an older backlog of its input, so that the items stay in order.
    fn is_behind_backlog(&self, index: usize) -> bool {
        let (input, link) = &self.links[index];
        let own_rank = match link {
            InputLink::Durable(link) => link.backlog_rank.unwrap_or(u32::MAX),
            InputLink::Memory(_) | InputLink::Partition(..) => u32::MAX,
        };
        self.links.iter().any(|(other_input, other)| match other {
            InputLink::Durable(other) if other_input == input => {
                other.backlog_rank.is_some_and(|rank| rank < own_rank)
                    && !other.has_ended()
                    && !self.is_paused(other)
            }
            _ => false,
        })
    }

    /// Whether no link holds an item that the node has yet to commit.
    pub(super) fn is_empty(&self) -> bool {
        self.links.iter().all(|(_, link)| match link {
            InputLink::Memory(MemoryReceiver::Local(link)) => link.is_empty(),
            InputLink::Durable(link) => link.is_empty(),
            InputLink::Memory(MemoryReceiver::Remote(_)) | InputLink::Partition(..) => false,
        })
    }

    /// Returns what ends when [`try_recv`](Self::try_recv) may have something new. Call it first, so that no notification
    /// is lost.
    pub(super) fn notified(&self) -> OwnedNotified {
        Arc::clone(&self.wakeup).notified_owned()
    }

    /// Like [`try_recv`](Self::try_recv), and waits for items.
    pub(in crate::flow) async fn recv(&mut self, max: usize) -> Result<Option<ReceivedBatch>> {
        loop {
            let notified = self.notified();
            match self.try_recv(max).await? {
                Poll::Ready(batch) => return Ok(batch),
                Poll::Pending => notified.await,
            }
        }
    }

    /// Takes up to `max` items from one link, polling the links round-robin. Returns `None` when all links have ended or
    /// a reload is pending. It waits only for the disk.
    ///
    /// # Errors
    /// A durable link cannot be read.
    pub(super) async fn try_recv(&mut self, max: usize) -> Result<Poll<Option<ReceivedBatch>>> {
        if let Some(ticket) = &self.ticket {
            ticket.release();
        }
        loop {
            self.progress.begin_turn();
            if self.reload.is_pending() && self.prepare_reload().await? {
                return Ok(Poll::Ready(None));
            }
            let is_congested = self.cycle.as_ref().is_some_and(CycleMember::mark_active);
            if let Some((input, item)) =
                take_in_order(self.ticket.as_deref(), || self.mailbox.take_injected())
            {
                self.progress.set_inlet(None);
                return Ok(Poll::Ready(Some(ReceivedBatch {
                    input,
                    items: vec![item],
                    dropped: 0,
                    origin: None,
                    is_injected: true,
                })));
            }

            let repeating = self.repeating_link();
            let mut ended = 0;
            let mut open = 0;
            for _ in 0..self.links.len() {
                let index = self.next_link;
                self.next_link = (index + 1) % self.links.len();
                self.progress.set_inlet(Some(index));
                let must_wait = match repeating {
                    Some(repeating) => index != repeating,
                    None => self.has_backlogs && self.is_behind_backlog(index),
                };
                if must_wait {
                    open += 1;
                    continue;
                }

                let is_paused =
                    matches!(&self.links[index].1, InputLink::Durable(link) if self.is_paused(link));
                let (input, link) = &mut self.links[index];
                let input = *input;
                let in_memory = |(items, dropped)| {
                    Ok(Poll::Ready(Some(ReceivedBatch {
                        input,
                        items,
                        dropped,
                        origin: None,
                        is_injected: false,
                    })))
                };
                if is_congested && !link.is_on_cycle() {
                    open += 1;
                    continue;
                }
                match link {
                    InputLink::Memory(link) => match take_in_order(self.ticket.as_deref(), || link.take(max))
                    {
                        Some(batch) => return in_memory(batch),
                        None if link.has_ended() => ended += 1,
                        None => open += usize::from(!link.is_on_cycle()),
                    },
                    InputLink::Partition(partitioner, replica) => match partitioner.take(*replica, max) {
                        Some(batch) => return in_memory(batch),
                        None if partitioner.has_ended(*replica) => ended += 1,
                        None => open += usize::from(!partitioner.is_on_cycle()),
                    },
                    InputLink::Durable(link) if is_paused => {
                        link.pass_left_out().await?;
                        ended += 1;
                    }
                    InputLink::Durable(link) => {
                        let mut polled = link.poll(max);
                        while matches!(polled, LedgerPoll::NeedsLoad) {
                            link.load().await?;
                            polled = link.poll(max);
                        }
                        match polled {
                            LedgerPoll::Items(mut items) => {
                                let mut carried_key = None;
                                if link.backlog_rank.is_some() {
                                    for item in &mut items {
                                        carried_key = take_carried_key(item);
                                    }
                                }

                                let offset = link.consumed() - items.len() as u64;
                                let origin = Some(DurableOrigin {
                                    link: link.number(),
                                    offset,
                                    flow: link.flow(),
                                    session: link.session(),
                                    carried_key,
                                });
                                if repeating.is_none() {
                                    self.complete_batch(index, &mut items, max);
                                }
                                return Ok(Poll::Ready(Some(ReceivedBatch {
                                    input,
                                    items,
                                    dropped: 0,
                                    origin,
                                    is_injected: false,
                                })));
                            }
                            LedgerPoll::Ended => ended += 1,
                            LedgerPoll::Pending | LedgerPoll::NeedsLoad => open += 1,
                        }
                    }
                }
            }
            if repeating.is_some() && self.repeating_link() != repeating {
                continue;
            }
            if ended == self.links.len()
                || self.cycle.as_ref().is_some_and(|cycle| cycle.mark_idle(open == 0 && !self.holds_items))
            {
                return Ok(Poll::Ready(None));
            }

            self.progress.end_turn();
            return Ok(Poll::Pending);
        }
    }
}

/// Calls `take`, and assigns the batch a position in the replica order if there is a `ticket`.
fn take_in_order<T>(ticket: Option<&OrderTicket>, take: impl FnOnce() -> Option<T>) -> Option<T> {
    match ticket {
        Some(ticket) => ticket.acquire(take),
        None => take(),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, future::join};
    use kailash_core::workflow::{Link as LinkConfig, Qos};
    use proptest::prelude::*;

    use super::*;
    use crate::flow::links::memory_link::{LinkConsumer, LinkProducer, MemoryLink};

    fn link(qos: Qos, capacity: Option<u32>) -> (LinkProducer, Inbox) {
        let wakeup = Arc::default();
        let link = MemoryLink::new(LinkConfig { qos, capacity }, false, &wakeup);
        let input_link = InputLink::Memory(MemoryReceiver::Local(LinkConsumer::new(&link)));
        (LinkProducer::new(&link), Inbox::new(vec![(0, input_link)], &wakeup))
    }

    fn numbers(batch: &ReceivedBatch) -> Vec<i64> {
        batch.items.iter().filter_map(|item| item.value.as_i64()).collect()
    }

    #[tokio::test]
    async fn realtime_link_delivers_the_newest_item_and_counts_the_dropped_ones() {
        let (producer, mut inbox) = link(Qos::Realtime, None);
        for number in 1..=5 {
            producer.send(vec![number.into()]).now_or_never().expect("a realtime link never blocks").unwrap();
        }
        let batch = inbox.recv(10).await.unwrap().unwrap();
        assert_eq!((numbers(&batch), batch.dropped), (vec![5], 4));
        drop(producer);
        assert!(inbox.recv(10).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn producer_blocks_on_a_full_link_and_fails_when_the_consumer_is_dropped() {
        let (producer, mut inbox) = link(Qos::Reliable, Some(2));
        producer.send(vec![1.into(), 2.into()]).await.unwrap();
        let mut third = Box::pin(producer.send(vec![3.into()]));
        assert!((&mut third).now_or_never().is_none());
        assert_eq!(numbers(&inbox.recv(1).await.unwrap().unwrap()), [1]);
        third.await.unwrap();
        assert_eq!(numbers(&inbox.recv(9).await.unwrap().unwrap()), [2, 3]);
        drop(inbox);
        assert_eq!(producer.send(vec![4.into()]).await.unwrap_err().code(), "link.closed");
    }

    #[tokio::test]
    async fn batch_larger_than_the_link_is_sent_in_parts() {
        let (producer, mut inbox) = link(Qos::Reliable, Some(2));
        let mut sending = Box::pin(producer.send((1..=5).map(Item::from).collect()));
        for expected in [[1, 2], [3, 4]] {
            assert!((&mut sending).now_or_never().is_none());
            assert_eq!(numbers(&inbox.recv(9).await.unwrap().unwrap()), expected);
        }
        sending.await.unwrap();
        assert_eq!(numbers(&inbox.recv(9).await.unwrap().unwrap()), [5]);
    }

    proptest! {
        #[test]
        fn every_item_is_delivered_or_counted_as_dropped(
            batches in prop::collection::vec(1..7_usize, 0..40),
            capacity in 1..9_u32,
            max in 1..9_usize,
            is_blocking: bool,
        ) {
            let qos = if is_blocking { Qos::Reliable } else { Qos::Balanced };
            let (producer, mut inbox) = link(qos, Some(capacity));
            let sent: usize = batches.iter().sum();
            let send = async move {
                let mut next = 0..;
                for batch in batches {
                    let items = next.by_ref().take(batch).map(|number: i64| number.into()).collect();
                    producer.send(items).await.unwrap();
                    tokio::task::yield_now().await;
                }
            };
            let receive = async {
                let mut received = Vec::new();
                let mut dropped = 0;
                while let Some(batch) = inbox.recv(max).await.unwrap() {
                    assert!(batch.items.len() <= max);
                    dropped += batch.dropped;
                    received.extend(numbers(&batch));
                    tokio::task::yield_now().await;
                }
                (received, dropped)
            };
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let ((), (received, dropped)) = runtime.block_on(join(send, receive));
            prop_assert!(received.is_sorted());
            prop_assert_eq!(received.len() as u64 + dropped, sent as u64);
            prop_assert!(!is_blocking || dropped == 0);
        }
    }
}
