//! Reads the records of one kind, for a subject that lists them or routes calls by them. It asks no member for reports.

use kailash_core::{Result, Text};
use kailash_edge::desired::{RolloutState, VersionRole};

use super::{Rollouts, SubjectKey, SubjectVersion, records::RolloutRecord};

/// The versions of a subject, with their payloads.
pub(crate) struct SubjectOverview {
    pub(crate) name: Text,
    pub(crate) state: RolloutState,
    pub(crate) candidate: SubjectVersion,
    pub(crate) previous: Option<SubjectVersion>,
    /// The reachable hosts that should serve a version now.
    pub(crate) hosts: Vec<Text>,
}

impl SubjectOverview {
    /// Returns the last version that completed its rollout and was not undone.
    pub(crate) fn stable(&self) -> Option<&SubjectVersion> {
        if self.state == RolloutState::Completed { Some(&self.candidate) } else { self.previous.as_ref() }
    }

    /// Returns the previous version, if there is one, and the candidate.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &SubjectVersion> {
        self.previous.iter().chain([&self.candidate])
    }
}

impl Rollouts {
    /// Returns a subject from the local view. Only one that is not there costs a round trip to the leader.
    pub(crate) async fn overview(&self, kind: &str, name: &str) -> Result<Option<SubjectOverview>> {
        let mut view = self.0.store.view();
        let key = SubjectKey::new(kind, name);
        if !view.rollouts.contains_key(&key) {
            view = self.0.store.readable_view().await?;
        }
        Ok(view.rollouts.get(&key).map(|record| self.describe(&key, &record.value)))
    }

    /// Returns all subjects of `kind`, ordered by name.
    pub(crate) async fn overviews(&self, kind: &str) -> Result<Vec<SubjectOverview>> {
        let view = self.0.store.readable_view().await?;
        let records = view.rollouts.iter().filter(|(key, _)| key.kind == kind);
        Ok(records.map(|(key, record)| self.describe(key, &record.value)).collect())
    }

    /// Returns the name of `kind` in the local view that resembles `name`, if there is one.
    pub(crate) fn nearest_name(&self, kind: &str, name: &str) -> Option<Text> {
        let view = self.0.store.view();
        let names = view.rollouts.keys().filter(|key| key.kind == kind).map(|key| key.name.as_str());
        kailash_core::nearest(name, names).map(Text::from)
    }

    fn describe(&self, key: &SubjectKey, RolloutRecord { rollout, .. }: &RolloutRecord) -> SubjectOverview {
        SubjectOverview {
            name: key.name.clone(),
            state: rollout.state(),
            candidate: rollout.candidate().subject.clone(),
            previous: rollout.version(VersionRole::Previous).map(|previous| previous.subject.clone()),
            hosts: self.serving_hosts(&key.kind, &key.name).into_iter().map(|(host, _)| host).collect(),
        }
    }
}
