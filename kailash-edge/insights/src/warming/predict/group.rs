//! Use histories of each edge, grouped by user, location or workload type.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::use_history::{PredictionWindow, UseEstimate, UseHistory};

/// The maximum number of histories over all edges. The least recently used one is evicted.
const MAX_HISTORIES: usize = 2048;

/// Use histories by edge, then by the name of the group member (user, location or workload type).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct GroupHistories(BTreeMap<Box<str>, BTreeMap<Box<str>, UseHistory>>);

impl GroupHistories {
    /// Records that `member` used `edge`.
    pub(super) fn record_use(&mut self, edge: &str, member: &str, at: i64) {
        if let Some(history) = self.0.get_mut(edge).and_then(|members| members.get_mut(member)) {
            history.record_use(at);
            return;
        }
        if self.0.values().map(BTreeMap::len).sum::<usize>() >= MAX_HISTORIES {
            self.evict_oldest();
        }
        self.0.entry(edge.into()).or_default().entry(member.into()).or_default().record_use(at);
    }

    /// Removes all histories of `edge`.
    pub(super) fn remove_edge(&mut self, edge: &str) {
        self.0.remove(edge);
    }

    /// Estimates the probability that `member` uses `edge`, or that any member does if `member` is `None`. Also returns
    /// an explanation.
    pub(super) fn estimate(
        &self,
        kind: &str,
        edge: &str,
        member: Option<&str>,
        window: PredictionWindow,
    ) -> Option<(UseEstimate, String)> {
        let members = self.0.get(edge)?;
        if let Some(member) = member {
            let estimate = members.get(member)?.estimate(window)?;
            return Some((estimate, format!("{kind} {member}: {estimate}")));
        }
        let estimates =
            members.iter().filter_map(|(name, history)| Some((&**name, history.estimate(window)?)));
        let mut no_use = 1.0;
        let mut best = None::<(&str, UseEstimate)>;
        for (name, estimate) in estimates {
            no_use *= 1.0 - estimate.probability;
            if best.is_none_or(|(_, other)| other.probability < estimate.probability) {
                best = Some((name, estimate));
            }
        }
        let (name, mut estimate) = best?;
        estimate.probability = 1.0 - no_use;
        Some((estimate, format!("most likely {kind} {name}: {estimate}")))
    }

    fn evict_oldest(&mut self) {
        let all = self.0.iter().flat_map(|(edge, members)| members.iter().map(move |entry| (edge, entry)));
        let oldest = all.min_by_key(|(_, (_, history))| history.last_use());
        let Some((edge, member)) = oldest.map(|(edge, (member, _))| (edge.clone(), member.clone())) else {
            return;
        };
        if let Some(members) = self.0.get_mut(&edge) {
            members.remove(&member);
            if members.is_empty() {
                self.0.remove(&edge);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_count_is_bounded_and_the_newest_remain() {
        let mut groups = GroupHistories::default();
        for user in 0..3000_i64 {
            groups.record_use("west", &user.to_string(), user * 1_000_000);
        }
        let members = &groups.0["west"];
        assert_eq!(members.len(), MAX_HISTORIES);
        assert!(members.contains_key("2999") && !members.contains_key("0"));
    }
}
