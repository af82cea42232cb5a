//! Node type versions: a run must resume with the versions that it started with.

use std::collections::BTreeMap;

use kailash_core::{Error, ErrorKind, Result, Retry, Text, node::Spec};
use serde::{Deserialize, Serialize};

/// The entry of [`NodeVersions::of_retry`]. No node type has such a name.
const RETRY_MARK: &str = ":retry";

/// The versions of node types by name. Types at version 1 are omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct NodeVersions(BTreeMap<Text, u32>);

impl NodeVersions {
    /// Records a node type that the plan uses.
    pub(super) fn record(&mut self, spec: &Spec) {
        if spec.version != 1 {
            self.0.insert(spec.name.into(), spec.version);
        }
    }

    /// Marks the versions of a retry. A release without retries would repeat its side effects, and refuses to resume it
    /// because of the unknown entry.
    pub(crate) fn of_retry(&self) -> Self {
        let mut versions = self.clone();
        versions.0.insert(RETRY_MARK.into(), 2);
        versions
    }

    /// Returns whether all types are at version 1.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn version_of(&self, name: &Text) -> u32 {
        self.0.get(name).copied().unwrap_or(1)
    }

    /// Checks that `current` has the same versions as `self`, which the run started with.
    ///
    /// # Errors
    /// Kind `Conflict`, code `run.versions`. The message lists each changed type with its old and new version.
    pub(crate) fn check(&self, current: &Self) -> Result<()> {
        let mut names: Vec<&Text> = self.0.keys().chain(current.0.keys()).collect();
        names.sort_unstable();
        names.dedup();
        names.retain(|name| *name != RETRY_MARK && self.version_of(name) != current.version_of(name));
        if names.is_empty() {
            return Ok(());
        }
        let changed: Vec<String> = names
            .iter()
            .map(|name| {
                format!("{name} had version {} and has {}", self.version_of(name), current.version_of(name))
            })
            .collect();
        let message = format!("node type versions changed since the run started: {}", changed.join(", "));
        Err(Error::new(ErrorKind::Conflict, "run.versions", message)
            .with_retry(Retry::Never)
            .with_hint("finish the run with the release that started it, or start a new run"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(types: &[(&'static str, u32)]) -> NodeVersions {
        let mut versions = NodeVersions::default();
        for (name, version) in types {
            versions.record(&Spec::new(name, "test", "A test.").version(*version));
        }
        versions
    }

    #[test]
    fn error_lists_each_changed_type() {
        let original = versions(&[("Old", 1), ("Same", 3), ("Gone", 2)]);
        assert!(original.check(&versions(&[("Same", 3), ("Gone", 2), ("Old", 1)])).is_ok());
        let error = original.check(&versions(&[("Old", 2), ("Same", 3), ("Gone", 1)])).unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "run.versions"));
        let message = error.message();
        assert!(message.contains("Gone had version 2 and has 1, Old had version 1 and has 2"), "{message}");
    }
}
