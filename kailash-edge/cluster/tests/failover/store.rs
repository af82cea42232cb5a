//! The linearizable store: records that change by compare-and-set, leases, and the states that lagging hosts see.

use std::{collections::BTreeMap, rc::Rc};

use kailash_cluster::{
    desired::Revised,
    directory::HostProfile,
    orchestration::{Assignment, ClusterView, HostView, ViewChange},
};
use kailash_core::exec::FencingToken;

use crate::failover::{
    flow::{PARTS, part_id},
    scenario::{FailoverScenario, host_id},
};

pub(crate) const LEASE_TTL: u64 = 2_000;

/// The store after one change.
pub(crate) struct StoreSnapshot {
    pub(crate) at: u64,
    pub(crate) view: ClusterView,
    /// The assignments of `view`, by part.
    pub(crate) parts: [Option<Revised<Assignment>>; PARTS.len()],
}

pub(crate) struct SimStore {
    /// Every state so far, the current one last.
    pub(crate) history: Vec<Rc<StoreSnapshot>>,
    /// The member that reaches a majority and has won the election.
    pub(crate) leader: Option<usize>,
    expiries: Vec<Option<u64>>,
    last_token: u64,
}

impl SimStore {
    pub(crate) fn new(scenario: &FailoverScenario) -> Self {
        let mut view = ClusterView::default();
        view.voters = scenario.hosts;
        for host in 0..scenario.hosts {
            let mut profile = HostProfile::default();
            profile.id = host_id(host);
            let profile = (scenario.previous_release != Some(host)).then(|| Revised::new(1, profile));
            view.hosts.insert(host_id(host), HostView { profile, ..HostView::default() });
        }
        let expiries = vec![None; scenario.hosts];
        let mut store = Self { history: Vec::new(), leader: None, expiries, last_token: 0 };
        store.publish(view, 0);
        store
    }

    pub(crate) fn current(&self) -> &Rc<StoreSnapshot> {
        self.history.last().expect("the first state")
    }

    /// Applies `change` and returns true, unless its record has another revision.
    pub(crate) fn compare_and_set(&mut self, change: ViewChange, now: u64) -> bool {
        let mut view = self.current().view.clone();
        let is_applied = match change {
            ViewChange::Flow { name, expected, value } => swap(&mut view.flows, name, expected, value),
            ViewChange::Part { id, expected, value } => swap(&mut view.parts, id, expected, value),
            ViewChange::Migration { id, expected, value } => swap(&mut view.migrations, id, expected, value),
            ViewChange::Migrator { expected, value } => {
                let next = Revised::new(expected.unwrap_or(0) + 1, value);
                view.migrator.replace(next).map(|old| old.revision) == expected
            }
            other => panic!("no member leaves, so no profile changes: {other:?}"),
        };
        if is_applied {
            self.publish(view, now);
        }
        is_applied
    }

    /// Renews the lease `held`, or grants a new one if the host has none.
    pub(crate) fn renew(
        &mut self,
        host: usize,
        held: Option<FencingToken>,
        now: u64,
    ) -> Option<FencingToken> {
        let token = match self.current().view.leases.get(&host_id(host)).copied() {
            Some(token) if held == Some(token) => token,
            Some(_) => return None,
            None => {
                self.last_token += 1;
                let mut view = self.current().view.clone();
                view.leases.insert(host_id(host), FencingToken(self.last_token));
                self.publish(view, now);
                FencingToken(self.last_token)
            }
        };
        self.expiries[host] = Some(now + LEASE_TTL);
        Some(token)
    }

    /// Lets the lease of `host` expire as soon as there is a leader.
    pub(crate) fn revoke(&mut self, host: usize) {
        self.expiries[host] = self.expiries[host].map(|_| 0);
    }

    /// Removes the lease of `host` and returns true if it has expired.
    pub(crate) fn expire(&mut self, host: usize, now: u64) -> bool {
        let has_expired = self.expiries[host].take_if(|expiry| *expiry <= now).is_some();
        if has_expired {
            let mut view = self.current().view.clone();
            view.leases.remove(&host_id(host));
            self.publish(view, now);
        }
        has_expired
    }

    /// Publishes the verdict of the failure detector.
    pub(crate) fn set_unavailable(&mut self, host: usize, reason: Option<&str>, now: u64) {
        let mut view = self.current().view.clone();
        view.hosts.get_mut(&host_id(host)).expect("a member").unavailable = reason.map(Into::into);
        self.publish(view, now);
    }

    fn publish(&mut self, view: ClusterView, at: u64) {
        let parts = std::array::from_fn(|part| view.parts.get(&part_id(part)).cloned());
        self.history.push(Rc::new(StoreSnapshot { at, view, parts }));
    }
}

fn swap<K: Ord, V>(
    map: &mut BTreeMap<K, Revised<V>>,
    key: K,
    expected: Option<u64>,
    value: Option<V>,
) -> bool {
    let old = match value {
        Some(value) => map.insert(key, Revised::new(expected.unwrap_or(0) + 1, value)),
        None => map.remove(&key),
    };
    old.map(|old| old.revision) == expected
}
