//! Rows: a pure node calls the pure nodes behind it, so that the links between them carry and store nothing.
//!
//! ```text
//! source ──link──> filter ─ ─ ─> map ─ ─ ─> map ──link──> sink
//!                  └─ one task, and one commit: the offset of `filter` and the items of the last `map`
//! ```
//! Each node of a row keeps its link, its ledger and its own task, which sleeps. What a follower cannot take directly,
//! such as an item that fails, goes by its link, and the row waits until that is empty again. So dead letters, reloads
//! and changes know nothing of rows, and the ledgers hold a state that they could also have without them.

use std::sync::{
    Arc, OnceLock, Weak,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use kailash_core::{
    Result,
    node::{Item, ItemBatch},
};
use tokio::sync::{Mutex, Notify, OwnedMutexGuard};

use super::{adapted_body::AdaptedBody, node_task::NodeTask, scope::FlowPhase};
use crate::{flow::storage::durable::EncodedCheckpoint, plan::FlowLink};

/// The place at which the node before it finds a follower.
#[derive(Default)]
pub(in crate::flow) struct RowEntry {
    /// It is weak, because the links of a node end when the node is dropped.
    node: OnceLock<Weak<Mutex<NodeTask>>>,
    /// Whether the node is in the loop that lends it.
    is_open: AtomicBool,
    /// Notified when the node has run out of items, or has left that loop.
    changed: Notify,
}

/// Keeps an entry open until it is dropped.
pub(super) struct OpenRowEntry(Arc<RowEntry>);

/// The only link of a node, if it leads to a follower.
pub(in crate::flow) struct RowLink {
    row_entry: Arc<RowEntry>,
    output: usize,
    capacity: usize,
}

impl RowEntry {
    pub(super) fn register(&self, node: &Arc<Mutex<NodeTask>>) {
        self.node.get_or_init(|| Arc::downgrade(node));
    }

    pub(super) fn open(self: Arc<Self>) -> OpenRowEntry {
        self.is_open.store(true, Relaxed);
        OpenRowEntry(self)
    }
}

impl OpenRowEntry {
    pub(super) fn announce(&self) {
        self.0.changed.notify_waiters();
    }
}

impl Drop for OpenRowEntry {
    fn drop(&mut self) {
        self.0.is_open.store(false, Relaxed);
        self.announce();
    }
}

impl RowLink {
    pub(in crate::flow) fn new(link: &FlowLink, follower: &NodeTask) -> Self {
        Self { row_entry: Arc::clone(&follower.row_entry), output: link.output, capacity: link.link.holds() }
    }
}

impl NodeTask {
    /// Passes the gathered results along the row as far as they get, and commits all that it has done with them.
    pub(super) async fn pass_on(&mut self) -> Result<()> {
        let counters = Arc::clone(&self.errors.counters);
        let lacks_room = &counters.activity.lacks_room;
        let mut followers: Vec<OwnedMutexGuard<Self>> = Vec::new();
        // Whatever holds up a follower is a lack of room for this node.
        lacks_room.store(self.row_link.is_some(), Relaxed);
        loop {
            let producer = followers.last_mut().map_or(&mut *self, |follower| follower);
            let Some(mut follower) = producer.idle_follower().await else { break };
            let has_taken_all = producer.hand_over(&mut follower).await?;
            followers.push(follower);
            if !has_taken_all {
                break;
            }
        }
        followers.last_mut().map_or(&mut *self, |follower| follower).outbox.send_gathered().await?;
        lacks_room.store(false, Relaxed);

        // The items of a follower and the offset of this node must be stored both or neither.
        let mut checkpoints = Vec::from_iter(self.encode_checkpoint(None).await?);
        for follower in followers.iter_mut().filter(|follower| follower.outbox.uncommitted_len() > 0) {
            checkpoints.extend(follower.encode_checkpoint(None).await?);
        }
        EncodedCheckpoint::append_together(checkpoints)?;

        // A full inner link empties only once its consumer is free again.
        match followers.pop() {
            Some(last) => {
                drop(followers);
                last.wait_for_room(lacks_room).await
            }
            None => self.wait_for_room(lacks_room).await,
        }
    }

    /// Waits until the follower has worked off its link, and borrows it. Returns `None` if the gathered items must go by
    /// that link.
    async fn idle_follower(&mut self) -> Option<OwnedMutexGuard<Self>> {
        let RowLink { row_entry, output, capacity } = self.row_link.as_ref()?;
        // What the follower leaves must fit into its link, because it cannot read that while it is borrowed.
        let fits = (1..=*capacity).contains(&self.outbox.gathered_len(*output));
        if !fits || self.outbox.uncommitted_len() > 0 {
            return None;
        }

        loop {
            // Register before checking, so that no notification is lost.
            let changed = row_entry.changed.notified();
            if !row_entry.is_open.load(Relaxed) || self.flow.lifecycle.phase() != FlowPhase::Running {
                return None;
            }
            if let Ok(follower) = row_entry.node.get()?.upgrade()?.try_lock_owned()
                && follower.inbox.is_empty()
            {
                return follower.can_follow(row_entry).then_some(follower);
            }

            tokio::select! {
                () = changed => {}
                () = self.flow.wait_for_phase(FlowPhase::Stopping) => {}
            }
        }
    }

    /// A slow node needs its own thread, and a tap must see each item once, as it comes from the link.
    fn can_follow(&self, row_entry: &RowEntry) -> bool {
        row_entry.is_open.load(Relaxed) && !self.is_slow() && !self.errors.counters.input_taps.has_feeds()
    }

    /// Lets `follower` work on the gathered items. Returns whether it has taken them all; the others go by its link.
    async fn hand_over(&mut self, follower: &mut Self) -> Result<bool> {
        let Some(output) = self.row_link.as_ref().map(|link| link.output) else { return Ok(false) };
        let items = self.outbox.publish_gathered(output);
        self.outbox.send_gathered().await?;

        let rest = follower.take_directly(items);
        if rest.is_empty() {
            return Ok(true);
        }
        self.outbox.deliver(output, rest).await?;
        Ok(false)
    }

    /// Computes as many `items` as its links have room for, up to one that fails. Returns the others.
    fn take_directly(&mut self, mut items: Vec<Item>) -> Vec<Item> {
        let plan = Arc::clone(&self.plan);
        let Some(adapted) = AdaptedBody::of(&plan) else { return items };
        let surplus = items.split_off(self.limit_to_capacity(items.len()));
        let origins: Vec<_> = items.iter().map(|item| item.origin).collect();

        let mut batch = ItemBatch { open: items.into(), done: Vec::new() };
        self.next_call(None);
        // The node meets the failed item again when it reads its link.
        drop(self.compute(&adapted, &mut batch));

        let taken = &origins[..origins.len() - batch.open.len()];
        let ageless_until = self.flow.ageless_until.load(Relaxed);
        self.errors.counters.record_received(taken.iter().copied(), self.flow.clock.now(), ageless_until);
        batch.open.into_iter().chain(surplus).collect()
    }
}
