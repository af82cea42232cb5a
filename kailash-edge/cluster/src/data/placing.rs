//! The decision on which hosts hold a collection. Any host may take it: it only repairs, so all reach the same result.

use std::collections::BTreeSet;

use kailash_core::{Text, workflow::PlacementGoal};

use super::Collection;
use crate::{
    orchestration::{ClusterView, candidates},
    placement::{PlacementRequest, explain},
};

/// A host whose program has this node type has the data service too.
const NODE_TYPE: &str = "EdgeData";

impl Collection {
    /// Returns the collection without the hosts that have left the cluster or may not see it, and with enough replicas.
    ///
    /// A host that is only offline stays. That is the normal state of a site, and it may have writes that no other has.
    pub(super) fn placed(&self, members: &BTreeSet<Text>, view: &ClusterView) -> Self {
        let mut next = self.clone();
        if self.is_removed || self.spec.strong {
            return next;
        }
        next.replicas.retain(|host| members.contains(host));
        next.leaving.retain(|host| members.contains(host));
        let profile = |host: &Text| view.hosts.get(host).and_then(|host| host.profile.as_ref());
        let is_barred = |host: &Text| {
            profile(host).is_some_and(|profile| self.spec.check_host(&self.name, &profile.value).is_err())
        };
        next.leaving.extend(next.replicas.extract_if(.., is_barred));

        let wanted =
            (self.spec.replication_factor as usize).min(members.len()).saturating_sub(next.replicas.len());
        if wanted == 0 {
            return next;
        }
        let mut rules = self.spec.place.clone();
        rules.near = rules.near.or_else(|| profile(&self.home)?.value.location);
        rules.optimize = rules.optimize.or(rules.near.map(|_| PlacementGoal::Geographic));
        if rules.prefer.is_empty() && self.spec.place.near.is_none() {
            rules.prefer = vec![self.home.clone()];
        }
        let request = PlacementRequest {
            workload: self.name.clone(),
            rules,
            node_types: [NODE_TYPE.into()].into(),
            ..PlacementRequest::default()
        };
        let mut hosts = candidates(view);
        for _ in 0..wanted {
            hosts.retain(|host| {
                members.contains(&host.profile.id) && !next.replicas.contains(&host.profile.id)
            });
            let Some(chosen) = explain(&hosts, &request).chosen else { break };
            next.add_replica(chosen);
        }
        next
    }

    pub(super) fn add_replica(&mut self, host: Text) {
        self.leaving.remove(&host);
        self.replicas.insert(host);
    }
}
