//! Reloads a node with a new config while its flow runs. Its links and their items are unaffected.
//!
//! ```text
//! new plan ──> NodeReload ──> the node finishes its batch ──> is closed ──> is opened with the new plan
//! ```
//! A node is not reloaded if it would lose data, such as the rows of a file that it writes at the end, or items that
//! wait for a join.

use std::{
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use kailash_core::locks::MutexExt;
use tokio::{
    sync::{
        Notify,
        mpsc::{UnboundedSender, unbounded_channel},
    },
    time::timeout,
};

use super::mailbox::Mailbox;
use crate::{flow::storage::partition_key::PartitionKey, plan::FlowMember};

/// The pending reload of one replica, which takes effect before its next batch.
#[derive(Default)]
pub(in crate::flow) struct NodeReload {
    /// Whether the replica can restart without losing data.
    is_allowed: AtomicBool,
    /// Changes together with `pending`.
    is_pending: AtomicBool,
    /// Wakes an idle source.
    pub(in crate::flow) requested: Notify,
    /// The new plan, and the channel on which the replica acknowledges it.
    pending: Mutex<Option<(Arc<FlowMember>, UnboundedSender<()>)>>,
}

impl NodeReload {
    fn set(&self, plan: &Arc<FlowMember>, ack: &UnboundedSender<()>) {
        let mut pending = self.pending.locked();
        *pending = Some((Arc::clone(plan), ack.clone()));
        self.is_pending.store(true, Relaxed);
        self.requested.notify_one();
    }

    /// Records whether the opened node can restart without losing data.
    pub(super) fn set_allowed(&self, is_allowed: bool) {
        self.is_allowed.store(is_allowed, Relaxed);
    }

    /// Whether a new plan is waiting.
    pub(in crate::flow) fn is_pending(&self) -> bool {
        self.is_pending.load(Relaxed)
    }

    /// Removes and acknowledges the new plan, if there is one.
    pub(in crate::flow) fn take(&self) -> Option<Arc<FlowMember>> {
        let mut pending = self.pending.locked();
        let (plan, ack) = pending.take()?;
        self.is_pending.store(false, Relaxed);
        // The caller may have stopped waiting.
        let _sent = ack.send(());
        Some(plan)
    }
}

/// Reaches all replicas of a node, to reload or to inspect them.
pub(in crate::flow) struct NodeReloader {
    /// The index of the node in the plan.
    pub(in crate::flow) node_index: usize,
    /// The node's current plan.
    plan: Mutex<Arc<FlowMember>>,
    /// Wakes the replicas.
    wakeup: Arc<Notify>,
    replicas: Vec<Arc<NodeReload>>,
    pub(in crate::flow) mailboxes: Vec<Arc<Mailbox>>,
    pub(in crate::flow) partition_key: Option<PartitionKey>,
}

impl NodeReloader {
    pub(in crate::flow) fn new(
        node_index: usize,
        plan: &Arc<FlowMember>,
        wakeup: Arc<Notify>,
        replicas: Vec<Arc<NodeReload>>,
        mailboxes: Vec<Arc<Mailbox>>,
        partition_key: Option<PartitionKey>,
    ) -> Self {
        Self { node_index, plan: Mutex::new(Arc::clone(plan)), wakeup, replicas, mailboxes, partition_key }
    }

    /// Lets the replicas that wait for items look again.
    pub(in crate::flow) fn wake(&self) {
        self.wakeup.notify_waiters();
    }

    pub(in crate::flow) fn plan(&self) -> MutexGuard<'_, Arc<FlowMember>> {
        self.plan.locked()
    }

    /// Whether the node can switch to `plan`.
    pub(in crate::flow) fn can_reload(&self, plan: &FlowMember) -> bool {
        self.plan().same_behavior(plan) || self.can_restart()
    }

    /// Whether all replicas can restart without losing data.
    pub(in crate::flow) fn can_restart(&self) -> bool {
        self.replicas.iter().all(|replica| replica.is_allowed.load(Relaxed))
    }

    /// Switches the node to `plan`, unless it is unchanged. Returns whether all replicas switched within `limit`. A
    /// replica that has ended, or that keeps retrying, does not switch.
    pub(in crate::flow) async fn reload(&self, plan: &Arc<FlowMember>, limit: Duration) -> bool {
        if self.plan().same_behavior(plan) {
            return true;
        }
        let (ack, mut acks) = unbounded_channel();
        self.replicas.iter().for_each(|replica| replica.set(plan, &ack));
        drop(ack);
        self.wake();
        let all_acked = async {
            for _ in &self.replicas {
                if acks.recv().await.is_none() {
                    return false;
                }
            }
            true
        };
        let is_reloaded = timeout(limit, all_acked).await.unwrap_or(false);
        if is_reloaded {
            *self.plan() = Arc::clone(plan);
        }
        is_reloaded
    }
}
