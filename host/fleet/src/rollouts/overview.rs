//! Finds functions in their own rollouts and in those of sets. It asks no member for reports.

use std::collections::BTreeSet;

use kailash_core::{Map, Result, Text, from_value};
use kailash_edge::desired::{RolloutState, VersionRole};

use super::{
    Rollouts, SET_KIND, SubjectKey, SubjectVersion,
    records::{RolloutRecord, RolloutView},
};
use crate::rollout_reports::FUNCTION_KIND;

/// The versions of a subject, with their payloads.
pub(crate) struct SubjectOverview {
    pub(crate) name: Text,
    pub(crate) rollout: SubjectKey,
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
    /// Returns a function from the local view. Only one that is not there costs a round trip to the leader.
    pub(crate) async fn function_overview(&self, name: &str) -> Result<Option<SubjectOverview>> {
        let own = SubjectKey::new(FUNCTION_KIND, name);
        let find = |view: &RolloutView| {
            let sets = view.rollouts.iter().filter(|(key, _)| key.kind == SET_KIND);
            let mut records = view.rollouts.get_key_value(&own).into_iter().chain(sets);
            records.find_map(|(key, record)| self.describe(name, key, &record.value))
        };
        match find(&self.0.store.view()) {
            None => Ok(find(&*self.0.store.readable_view().await?)),
            found => Ok(found),
        }
    }

    /// Returns all functions, ordered by name.
    pub(crate) async fn function_overviews(&self) -> Result<Vec<SubjectOverview>> {
        let view = self.0.store.readable_view().await?;
        let mut overviews = Vec::new();
        for (key, record) in &view.rollouts {
            let names = function_names(key, &record.value).into_iter();
            overviews.extend(names.filter_map(|name| self.describe(name, key, &record.value)));
        }
        overviews.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(overviews)
    }

    /// Returns the function in the local view whose name resembles `name`, if there is one.
    pub(crate) fn nearest_function(&self, name: &str) -> Option<Text> {
        let view = self.0.store.view();
        let names = view.rollouts.iter().flat_map(|(key, record)| function_names(key, &record.value));
        kailash_core::nearest(name, names).map(Text::from)
    }

    fn describe(&self, name: &str, key: &SubjectKey, record: &RolloutRecord) -> Option<SubjectOverview> {
        if !function_names(key, record).contains(name) {
            return None;
        }
        let version = |role| {
            let subject = &record.rollout.version(role)?.subject;
            if key.is_function() {
                Some(subject.clone())
            } else {
                from_value(set_functions(subject)?.get(name)?).ok()
            }
        };
        let previous = version(VersionRole::Previous);
        Some(SubjectOverview {
            name: name.into(),
            rollout: key.clone(),
            state: record.rollout.state(),
            candidate: version(VersionRole::Candidate).or_else(|| previous.clone())?,
            previous,
            hosts: self.serving_hosts(&key.kind, &key.name).into_iter().map(|(host, _)| host).collect(),
        })
    }
}

fn function_names<'r>(key: &'r SubjectKey, record: &'r RolloutRecord) -> BTreeSet<&'r str> {
    match key.kind.as_str() {
        FUNCTION_KIND => BTreeSet::from([key.name.as_str()]),
        SET_KIND => {
            record.held_versions().filter_map(set_functions).flat_map(Map::keys).map(Text::as_str).collect()
        }
        _ => BTreeSet::new(),
    }
}

fn set_functions(set: &SubjectVersion) -> Option<&Map> {
    set.payload.get("functions")?.as_map()
}
