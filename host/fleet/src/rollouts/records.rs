//! The records of rollouts in the desired state, and the view that a host decodes from them.
//!
//! Earlier releases ignore these kinds of records.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kailash_core::{Result, Text, exec::Timestamp, from_value, to_ordered_value};
use kailash_edge::{
    desired::{DesiredRecord, DesiredState, FleetRollout, Revised, VersionRole},
    fleet::{FunctionMove, HostSelector},
};
use serde::{Deserialize, Serialize};

use super::{SubjectKey, SubjectVersion};

/// A [`RolloutRecord`], named `KIND/NAME`.
pub(super) const ROLLOUT: &str = "rollout";
/// Marks the host of its name as draining.
pub(super) const DRAIN: &str = "rollout-drain";
/// Marks that a user has removed the rollout of a flow. A missing record is no reason to delete the flow's state: a
/// cluster that was founded again lacks it too. It lists the members at that time, because a later one brings its
/// state from another cluster.
pub(super) const REMOVED: &str = "rollout-removed";
/// The [`SubjectVersion`] that this host serves, so that it restarts without a quorum and notices a removal during its
/// downtime. Only the local store has these.
pub(super) const INSTALLED: &str = "rollout-installed";
/// Marks that a cluster has received the records of this host. Only the local store has it.
pub(super) const ADOPTED: &str = "rollout-adopted";

/// A version with its selector, so that a rollback restores both.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SelectedVersion {
    pub(super) subject: SubjectVersion,
    pub(super) selector: HostSelector,
}

/// The latest rollout of a subject.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct RolloutRecord {
    pub(super) rollout: FleetRollout<SelectedVersion>,
    /// The recent moves of rebalancing, which must not be reversed.
    #[serde(default)]
    pub(super) moves: Vec<(Timestamp, FunctionMove)>,
    /// The version that the schedules and placed flows of a set have followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) settled: Option<VersionRole>,
}

impl RolloutRecord {
    pub(super) fn encode(&self, key: &SubjectKey) -> Result<DesiredRecord> {
        let version = self.rollout.candidate().subject.version.clone();
        Ok(DesiredRecord::new(key.record_key(ROLLOUT), to_ordered_value(self)?).with_version(version))
    }
}

/// The rollouts and the draining hosts at one moment.
#[derive(Debug, Default, PartialEq)]
pub(super) struct RolloutView {
    pub(super) rollouts: BTreeMap<SubjectKey, Revised<RolloutRecord>>,
    /// The revisions of records that a later release has written. Hosts keep serving what they have for them.
    pub(super) unreadable: BTreeMap<SubjectKey, u64>,
    /// The revisions of the marks, by host.
    pub(super) draining: BTreeMap<Text, u64>,
    /// The subjects with the mark [`REMOVED`] for this host. It has no effect while a later rollout exists.
    pub(super) removed: BTreeSet<SubjectKey>,
    /// Whether the host has caught up with its cluster since its start. Until then, it serves what it served last.
    pub(super) is_current: bool,
}

impl RolloutView {
    /// Decodes `state` for `member`, or for a single host. Records that are the same as in `last`, the previous state
    /// with its view, are reused.
    pub(super) fn decode(
        state: &DesiredState,
        last: (&DesiredState, &Self),
        is_current: bool,
        member: Option<u64>,
    ) -> Self {
        let mut view = Self { is_current, ..Self::default() };
        for (record_key, record) in state {
            if record_key.kind == DRAIN {
                view.draining.insert(record_key.name.clone(), record.revision);
            } else if record_key.kind == REMOVED {
                let members: Vec<u64> = from_value(&record.value.parameters).unwrap_or_default();
                let applies = member.is_none_or(|member| members.contains(&member));
                view.removed.extend(SubjectKey::of(record_key).filter(|_| applies));
            }
            let Some(key) = (record_key.kind == ROLLOUT).then(|| SubjectKey::of(record_key)).flatten() else {
                continue;
            };
            let decoded =
                match last.0.get(record_key).is_some_and(|old| Arc::ptr_eq(&old.value, &record.value)) {
                    true => last.1.rollouts.get(&key).cloned(),
                    false => from_value(&record.value.parameters)
                        .ok()
                        .map(|value| Revised::new(record.revision, value)),
                };
            if let Some(decoded) = decoded {
                view.rollouts.insert(key, decoded);
            } else {
                if !last.1.unreadable.contains_key(&key) {
                    tracing::warn!(
                        target: "kailash::host::rollouts::records",
                        rollout = %key,
                        "cannot read a rollout; this host keeps the version that it has"
                    );
                }
                view.unreadable.insert(key, record.revision);
            }
        }
        view
    }

    /// Returns the hosts that have or had an assignment in one of the rollouts `keys`.
    pub(super) fn hosts_of(&self, keys: &[SubjectKey]) -> BTreeSet<Text> {
        let records = keys.iter().filter_map(|key| self.rollouts.get(key));
        records.flat_map(|record| record.value.rollout.hosts()).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Value, value};
    use kailash_edge::{
        desired::{RecordKey, RolloutOptions},
        orchestration::ClusterView,
    };

    use super::*;

    #[test]
    fn records_are_decoded_here_and_ignored_by_placement() {
        let subject = SubjectVersion { version: "1".into(), hash: "h".into(), payload: Value::Null };
        let version = SelectedVersion { subject, selector: HostSelector::default() };
        let now = Timestamp::from_unix_millis(5);
        let rollout = FleetRollout::new(version, vec!["a".into()], RolloutOptions::default(), now).unwrap();
        let record = RolloutRecord { rollout, moves: Vec::new(), settled: None };
        let key = SubjectKey::new("flow", "f");
        let later = SubjectKey::new("flow", "later");
        let records = [
            record.encode(&key).unwrap(),
            DesiredRecord::new(later.record_key(ROLLOUT), Value::Null),
            DesiredRecord::new(RecordKey::new(DRAIN, "a"), Value::Null),
            DesiredRecord::new(key.record_key(REMOVED), value!([1, (u64::MAX)])),
            DesiredRecord::new(later.record_key(REMOVED), value!([1])),
        ];
        let state: DesiredState =
            records.into_iter().map(|record| (record.key.clone(), Revised::new(1, record))).collect();

        let view = RolloutView::decode(
            &state,
            (&DesiredState::new(), &RolloutView::default()),
            true,
            Some(u64::MAX),
        );
        assert_eq!(*view.rollouts[&key].value, record);
        assert!(view.unreadable.contains_key(&later) && view.draining.contains_key("a"));
        assert_eq!(view.removed, BTreeSet::from([key]), "a removal spares a member that joined after it");

        let mut placement = ClusterView::default();
        placement.update(&state, &DesiredState::new());
        assert_eq!(placement, ClusterView::default());
    }
}
