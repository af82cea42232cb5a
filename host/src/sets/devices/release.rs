//! One version of a set for devices. Field names are stored at the hub, and travel to the devices.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{
    Error, Result, Text, Value,
    artifact::{ArtifactHash, ArtifactSignature},
    from_value,
};
use kailash_host_base::object_only::object_only;
use kailash_host_devices::selector::DeviceSelector;
use kailash_host_fleet::{functions::FunctionCode, rollouts::RolloutOptions};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sets::{
    SetRequest,
    content::{MemberKind, SetContent},
};

/// Returns the folder of the files of a set, from the one at which the paths of a device's nodes start.
#[must_use]
pub fn files_folder(set: &str) -> String {
    format!("hub-files/{set}")
}

/// The devices that get a set, and what only they can get.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DeviceTarget {
    /// The devices; all by default.
    #[serde(deserialize_with = "object_only")]
    pub selector: DeviceSelector,
    /// The artifacts that a device saves as files, by their path `GROUP/NAME` below `hub-files/SET`.
    pub files: BTreeMap<Text, ArtifactHash>,
    /// The program that a device installs first, by processor, such as `aarch64`.
    pub programs: BTreeMap<Text, ProgramArchive>,
}

/// A signed archive of the program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProgramArchive {
    /// The version of the program.
    pub version: Text,
    /// The hash of the program, by which a device knows that it needs no download.
    pub program: ArtifactHash,
    /// The artifact with the archive.
    pub archive: ArtifactHash,
    /// The signature of that artifact.
    pub signature: ArtifactSignature,
}

/// What a device fetches first.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct DeviceRelease {
    /// A [`SetContent`], which only the program of this release may be able to read.
    pub(super) members: Value,
    /// The artifacts that its nodes and functions load.
    pub(super) code: BTreeSet<ArtifactHash>,
    pub(super) files: BTreeMap<Text, ArtifactHash>,
    pub(super) programs: BTreeMap<Text, ProgramArchive>,
}

impl DeviceRelease {
    pub(super) fn content(&self) -> Result<SetContent> {
        from_value::<Option<SetContent>>(&self.members).map(Option::unwrap_or_default)
    }

    /// Returns the request that gives a set exactly these members.
    pub(super) fn request(&self, options: RolloutOptions) -> Result<SetRequest> {
        let SetContent { documents, schedules, functions, vars, .. } = self.content()?;
        let mut request = SetRequest { schedules, vars, options, prunes: true, ..SetRequest::default() };
        for (name, member) in documents {
            request.flows.extend((member.kind == MemberKind::Flow).then(|| name.clone()));
            request.documents.insert(name, member.document);
        }
        for (name, version) in &functions {
            request.functions.insert(name.clone(), FunctionCode::of(name, version)?);
        }
        Ok(request)
    }

    /// Refuses a file that is in no group, or would leave the folder of its set.
    pub(super) fn check_paths(&self) -> Result<()> {
        let is_valid =
            |path: &Text| path.contains('/') && path.split('/').all(|name| !matches!(name, "" | "." | ".."));
        let Some(path) = self.files.keys().find(|path| !is_valid(path)) else { return Ok(()) };
        Err(Error::invalid("set.invalid", format!("{path:?} is not a path of the form GROUP/NAME"))
            .at("files"))
    }
}

/// Returns the first folder of a file. `kailash apply` names it after the content, so that versions coexist.
pub(super) fn group_of(path: &str) -> &str {
    path.split('/').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_stays_in_the_folder_of_its_set() {
        for (path, is_valid) in [("a/b/c.csv", true), ("a", false), ("/etc/a", false), ("a/../../b", false)] {
            let files = [(path.into(), ArtifactHash::of(b""))].into();
            assert_eq!(
                DeviceRelease { files, ..DeviceRelease::default() }.check_paths().is_ok(),
                is_valid,
                "{path}"
            );
        }
    }
}
