//! Builds the versions that a host has stored, for its start and for checks that change nothing.

use std::collections::BTreeMap;

use kailash_core::{Error, Registry, Text, Workflow};
use kailash_host_base::{config::Config, keys::Keys, unusable_files::UnusableFiles};

use super::{Version, folder, program::ProgramWorkflows, store::WorkflowStore};

/// Reports the stored versions and the documents that a host with `config` would skip. Changes nothing. Blocks.
pub fn check(registry: &Registry, config: &Config, unusable: &UnusableFiles) {
    stored_versions(&store_of(config), registry, &ProgramWorkflows::default(), unusable);
    if let Some(folder) = &config.workflows.folder {
        folder::workflows(folder, registry, unusable);
    }
}

/// Returns the newest version of each workflow that a host with `config` would have. Changes nothing. Blocks.
pub fn newest_stored(registry: &Registry, config: &Config) -> Vec<Workflow> {
    let unusable = UnusableFiles::new(Keys::open_unchecked(&config.host.data));
    let stored = stored_versions(&store_of(config), registry, &ProgramWorkflows::default(), &unusable)
        .usable
        .into_values();
    let stored = stored.filter_map(|mut versions| Some(versions.pop()?.workflow));
    let of_folder =
        config.workflows.folder.iter().flat_map(|folder| folder::workflows(folder, registry, &unusable));
    let all = stored.chain(of_folder.map(|(_, workflow)| workflow));
    all.map(|workflow| (workflow.name().clone(), workflow))
        .collect::<BTreeMap<_, _>>()
        .into_values()
        .collect()
}

pub(super) fn store_of(config: &Config) -> WorkflowStore {
    WorkflowStore::new(config.host.data.join("workflows"))
}

/// The versions in the store of a host.
pub(super) struct StoredVersions {
    pub(super) usable: BTreeMap<Text, Vec<Version>>,
    pub(super) skipped: BTreeMap<(Text, u32), Error>,
}

pub(super) fn stored_versions(
    store: &WorkflowStore,
    registry: &Registry,
    program: &ProgramWorkflows,
    unusable: &UnusableFiles,
) -> StoredVersions {
    let mut names: BTreeMap<Text, Vec<Version>> = BTreeMap::new();
    let mut skipped = BTreeMap::new();
    for stored in store.load_all(unusable) {
        match stored.document.and_then(|document| Ok(program.build(document, registry)?)) {
            Ok(workflow) => {
                let version = Version { number: stored.number, workflow, registered: stored.registered };
                names.entry(stored.name).or_default().push(version);
            }
            Err(error) => {
                unusable.report(&stored.file, "this version is skipped", error.clone());
                skipped.insert((stored.name, stored.number), error);
            }
        }
    }
    names.values_mut().for_each(|versions| versions.sort_by_key(|version| version.number));
    StoredVersions { usable: names, skipped }
}
