//! What a worker says about itself, so that nodes with rules under `place` find it.
//!
//! Beside each of its queues, such a worker serves one that is named after its profile:
//!
//! ```text
//! default#capability=gpu,label.site=berlin,region=eu-west,zone=gdpr
//! ```
//! Only workers with that very profile read it. So they take over each other's tasks, and no other worker, of whatever
//! release, gets to see one.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Error, Result, exec::check_queue, workflow::PlaceRules};

use super::{Queue, WorkerSettings};

/// Separates the name of a queue from a profile. The name of a queue cannot contain it.
const SEPARATOR: char = '#';

/// The facts about a worker that the rules under `place` are checked against.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkerProfile {
    /// The compliance zones that it is in. Case is ignored.
    pub zones: BTreeSet<String>,
    /// Its region. Case is ignored.
    pub region: Option<String>,
    /// Its capabilities.
    pub capabilities: BTreeSet<String>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
}

impl WorkerProfile {
    /// Splits the name of a queue into the queue that nodes name, and the profile of its workers.
    pub(in crate::distributed) fn of_queue(name: &str) -> Option<(&str, Self)> {
        let (queue, facts) = name.split_once(SEPARATOR)?;
        let mut profile = Self::default();
        for fact in facts.split(',') {
            let (kind, value) = fact.split_once('=')?;
            let value = value.to_owned();
            if let Some(label) = kind.strip_prefix("label.") {
                profile.labels.insert(label.to_owned(), value);
            } else if kind == "zone" {
                profile.zones.insert(value);
            } else if kind == "capability" {
                profile.capabilities.insert(value);
            } else if kind == "region" {
                profile.region = Some(value);
            }
        }
        Some((queue, profile))
    }

    /// Returns the first rule of `rules` that a worker with this profile breaks, as the end of a sentence.
    pub(in crate::distributed) fn broken_rule(&self, rules: &PlaceRules) -> Option<String> {
        for zone in &rules.zones {
            if !self.zones.iter().any(|own| own.eq_ignore_ascii_case(zone)) {
                return Some(format!("is not in the zone `{zone}`"));
            }
        }
        let region = self.region.as_deref().unwrap_or_default();
        if !rules.regions.is_empty()
            && !rules.regions.iter().any(|allowed| allowed.eq_ignore_ascii_case(region))
        {
            return Some(format!("is not in the region `{}`", rules.regions[0]));
        }
        for capability in &rules.capabilities {
            if !self.capabilities.contains(capability.as_str()) {
                return Some(format!("lacks the capability `{capability}`"));
            }
        }
        for (label, value) in &rules.labels {
            if self.labels.get(label.as_str()).map(String::as_str) != Some(value.as_str()) {
                return Some(format!("lacks the label `{label}` = `{value}`"));
            }
        }
        None
    }

    /// Returns the facts in a fixed order, each as its kind and its value.
    fn facts(&self) -> BTreeSet<(String, String)> {
        let mut facts = BTreeSet::new();
        facts.extend(self.zones.iter().map(|zone| ("zone".to_owned(), zone.to_lowercase())));
        facts.extend(self.region.iter().map(|region| ("region".to_owned(), region.to_lowercase())));
        facts.extend(self.capabilities.iter().map(|name| ("capability".to_owned(), name.clone())));
        facts.extend(self.labels.iter().map(|(label, value)| (format!("label.{label}"), value.clone())));
        facts
    }
}

impl WorkerSettings {
    /// Announces `profile`, so that the worker also gets the nodes of its queues whose `place` it satisfies. Call it
    /// after the queues are set.
    ///
    /// # Errors
    /// Kind `Invalid`, code `worker.settings`, for a name or value that could not be part of the name of a queue.
    pub fn with_profile(mut self, profile: &WorkerProfile) -> Result<Self> {
        let mut facts = Vec::new();
        for (kind, value) in profile.facts() {
            if check_queue(&kind).is_err() || check_queue(&value).is_err() {
                let message = format!("a worker cannot announce `{kind}` = `{value}`");
                let hint = "use 1 to 64 letters, digits, `-`, `_` and `.` for each name and value";
                return Err(Error::invalid("worker.settings", message).with_hint(hint));
            }
            facts.push(format!("{kind}={value}"));
        }
        if facts.is_empty() {
            return Ok(self);
        }

        let facts = facts.join(",");
        for Queue { name, concurrency } in self.queues.clone() {
            self.queues.push(Queue { name: format!("{name}{SEPARATOR}{facts}"), concurrency });
        }
        Ok(self)
    }
}

/// Returns the name of a queue without the profile of its workers.
pub(super) fn without_profile(name: &str) -> &str {
    name.split(SEPARATOR).next().unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use kailash_core::{from_value, value};

    use super::*;

    fn berlin() -> WorkerProfile {
        WorkerProfile {
            zones: ["gdpr".to_owned()].into(),
            region: Some("eu-west".to_owned()),
            capabilities: ["gpu".to_owned()].into(),
            labels: [("site".to_owned(), "Berlin".to_owned())].into(),
        }
    }

    #[test]
    fn name_of_the_queue_carries_the_whole_profile() {
        let settings = WorkerSettings::default().with_profile(&berlin()).unwrap();

        let name = &settings.queues[1].name;
        assert_eq!(name, "default#capability=gpu,label.site=Berlin,region=eu-west,zone=gdpr");
        assert_eq!(WorkerProfile::of_queue(name), Some(("default", berlin())));
        assert_eq!(without_profile(name), "default");
    }

    #[test]
    fn value_cannot_pass_for_another_fact() {
        let mut profile = WorkerProfile::default();
        profile.labels.insert("site".to_owned(), "a,zone=gdpr".to_owned());

        let error = WorkerSettings::default().with_profile(&profile).unwrap_err();

        assert_eq!(error.code(), "worker.settings");
    }

    #[test]
    fn each_kind_of_rule_is_checked() {
        let broken = |rules| berlin().broken_rule(&from_value(&rules).unwrap());

        assert_eq!(
            broken(value!({"zones": "GDPR", "regions": ["us", "EU-West"], "capabilities": "gpu"})),
            None
        );
        assert_eq!(broken(value!({"zones": ["gdpr", "hipaa"]})).unwrap(), "is not in the zone `hipaa`");
        assert_eq!(broken(value!({"regions": "us"})).unwrap(), "is not in the region `us`");
        assert_eq!(broken(value!({"capabilities": "tpu"})).unwrap(), "lacks the capability `tpu`");
        assert_eq!(broken(value!({"labels": {"site": "Bonn"}})).unwrap(), "lacks the label `site` = `Bonn`");
    }
}
