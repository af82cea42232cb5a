//! A node that gets another config while its flow runs. Its links, and what is on them, stay.
//!
//! ```text
//! plan ──> Renewal ──> the node ends its turn ──> is closed ──> is opened as the plan says
//! ```
//! A node that holds what would be lost is not renewed: rows of a file that is written at the end, items that wait for their counterparts.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    sync::{
        Notify,
        mpsc::{UnboundedSender, unbounded_channel},
    },
    time::timeout,
};

use crate::plan::FlowMember;

/// What one replica of a node is to be from its next turn on.
#[derive(Default)]
pub(super) struct Renewal {
    /// Whether it can begin anew and lose nothing.
    is_allowed: AtomicBool,
    /// Changed with the plan.
    is_due: AtomicBool,
    /// With who wants to know when it is taken.
    plan: Mutex<Option<(Arc<FlowMember>, UnboundedSender<()>)>>,
}

impl Renewal {
    fn set(&self, plan: &Arc<FlowMember>, taken: &UnboundedSender<()>) {
        let mut due = self.plan.lock().unwrap_or_else(PoisonError::into_inner);
        *due = Some((Arc::clone(plan), taken.clone()));
        self.is_due.store(true, Relaxed);
    }

    /// Says whether the node, as it was opened, can begin anew and lose nothing.
    pub(super) fn allow(&self, is_allowed: bool) {
        self.is_allowed.store(is_allowed, Relaxed);
    }

    /// Whether there is something to take.
    pub(super) fn is_due(&self) -> bool {
        self.is_due.load(Relaxed)
    }

    /// What the replica is to be now, if that is something else.
    pub(super) fn take(&self) -> Option<Arc<FlowMember>> {
        let mut due = self.plan.lock().unwrap_or_else(PoisonError::into_inner);
        let (plan, taken) = due.take()?;
        self.is_due.store(false, Relaxed);
        // Whoever asked may not wait any more.
        let _told = taken.send(());
        Some(plan)
    }
}

/// The renewals of all replicas of a node.
pub(super) struct Renewals {
    /// Which node it is.
    pub(super) at: usize,
    /// What it does now.
    plan: Mutex<Arc<FlowMember>>,
    /// What its replicas wait at.
    bell: Arc<Notify>,
    replicas: Vec<Arc<Renewal>>,
}

impl Renewals {
    pub(super) fn new(
        at: usize,
        plan: &Arc<FlowMember>,
        bell: Arc<Notify>,
        replicas: Vec<Arc<Renewal>>,
    ) -> Self {
        Self { at, plan: Mutex::new(Arc::clone(plan)), bell, replicas }
    }

    fn plan(&self) -> MutexGuard<'_, Arc<FlowMember>> {
        self.plan.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the node can go on as `plan` says.
    pub(super) fn can_be(&self, plan: &FlowMember) -> bool {
        self.plan().same_behavior(plan)
            || self.replicas.iter().all(|replica| replica.is_allowed.load(Relaxed))
    }

    /// Has the node go on as `plan` says, if it does not already. Returns whether all of its replicas do before `patience` is over: one
    /// that has ended does not, nor one that tries something again and again.
    pub(super) async fn give(&self, plan: &Arc<FlowMember>, patience: Duration) -> bool {
        if self.plan().same_behavior(plan) {
            return true;
        }
        let (taken, mut takes) = unbounded_channel();
        self.replicas.iter().for_each(|replica| replica.set(plan, &taken));
        drop(taken);
        self.bell.notify_waiters();
        let all = async {
            for _ in &self.replicas {
                if takes.recv().await.is_none() {
                    return false;
                }
            }
            true
        };
        let is_renewed = timeout(patience, all).await.unwrap_or(false);
        if is_renewed {
            *self.plan() = Arc::clone(plan);
        }
        is_renewed
    }
}
