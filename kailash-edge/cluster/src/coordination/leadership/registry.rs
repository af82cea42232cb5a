//! The candidacies of a member: at most one for each group, from its campaign until its lease is released.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, Mutex, OnceLock},
};

use kailash_core::{Error, Text, locks::MutexExt};
use tokio_util::sync::CancellationToken;

type ActiveCandidacies = Arc<Mutex<BTreeMap<Text, CandidacySignals>>>;

/// The candidacies of the tasks of a member, by the name of their lease.
#[derive(Default)]
pub(in crate::coordination) struct Candidacies {
    active: ActiveCandidacies,
    /// Cancelled when the member begins to stop.
    pub(super) stopping: CancellationToken,
    /// Cancelled when the member has stopped, to abandon the requests in flight.
    pub(super) stopped: CancellationToken,
    /// The reason for a stop that was not requested.
    pub(super) failure: OnceLock<Error>,
}

#[derive(Clone)]
pub(super) struct CandidacySignals {
    /// Cancelled to make the task stop.
    pub(super) end: CancellationToken,
    /// Cancelled once the task is dropped, and the release of its lease has succeeded or failed.
    pub(super) ended: CancellationToken,
}

/// The exclusive right to campaign for a lease and to run a task under it. All tasks of a member campaign under one
/// name, so the cluster cannot keep them apart.
pub(super) struct Candidacy {
    pub(super) lease: Text,
    pub(super) signals: CandidacySignals,
    active: ActiveCandidacies,
}

impl Candidacies {
    /// Waits until no other candidacy for `lease` is active, and begins one.
    pub(super) async fn begin(&self, lease: &Text) -> Candidacy {
        loop {
            let ended = match self.active.locked().entry(lease.clone()) {
                Entry::Occupied(other) => other.get().ended.clone(),
                Entry::Vacant(vacant) => {
                    let signals = CandidacySignals {
                        end: self.stopping.child_token(),
                        ended: CancellationToken::new(),
                    };
                    vacant.insert(signals.clone());
                    return Candidacy { lease: lease.clone(), signals, active: Arc::clone(&self.active) };
                }
            };
            ended.cancelled().await;
        }
    }

    /// Ends the active candidacy for `lease`, if there is one, and waits for that.
    pub(super) async fn end(&self, lease: &str) {
        let signals = self.active.locked().get(lease).cloned();
        if let Some(signals) = signals {
            signals.end.cancel();
            signals.ended.cancelled().await;
        }
    }

    /// Ends all candidacies for good, and waits for that.
    pub(super) async fn end_all(&self) {
        self.stopping.cancel();
        let active: Vec<CandidacySignals> = self.active.locked().values().cloned().collect();
        for signals in active {
            signals.ended.cancelled().await;
        }
    }

    pub(super) fn is_active(&self, lease: &str) -> bool {
        self.active.locked().contains_key(lease)
    }
}

impl Drop for Candidacy {
    fn drop(&mut self) {
        self.active.locked().remove(&self.lease);
        self.signals.ended.cancel();
    }
}
