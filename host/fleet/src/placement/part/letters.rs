//! Lets the dead letters on this host follow their placed flow through its changes and renamings.
//!
//! ```text
//! placed-letters/<hash of a name>/         the letters of the flow of that name
//! placed-letters/<deployment>/<part>/      those that a part has inherited, until its deployment counts
//! ```

use std::{collections::BTreeSet, path::PathBuf};

use kailash_core::{
    Result, RunId, Text,
    folders::{readable_paths, rename_durably},
};
use kailash_edge::orchestration::{ClusterView, PartId};
use kailash_runtime::DeadLetters;

use super::{FlowBuilder, copy_folder, remove_copy};

impl FlowBuilder {
    /// Returns the folder for the letters that `part` inherits.
    pub(super) fn staged_letters(&self, part: &PartId) -> PathBuf {
        copy_folder(&self.letters_of_heir(part.deployment), part)
    }

    fn letters_of_heir(&self, deployment: RunId) -> PathBuf {
        self.letters.join(deployment.to_string())
    }

    /// Returns the folders that a flow of `view`, its heir or one of its ancestors may have. All others can be deleted.
    pub(in super::super) fn letter_folders(&self, view: &ClusterView) -> BTreeSet<PathBuf> {
        let mut folders = BTreeSet::new();
        for succession in view.successions.values() {
            folders.insert(self.letters_of_heir(succession.heir.value.id));
        }
        for (name, flow) in &view.flows {
            folders.extend([self.letters_folder(name), self.letters_of_heir(flow.value.id)]);
            for ancestor in view.ancestors_of(name) {
                folders
                    .extend([self.letters_folder(&ancestor.name), self.letters_of_heir(ancestor.deployment)]);
            }
        }
        folders
    }

    /// Gives the flow `name` the letters that `host` has under its former names, and those that its deployments have
    /// inherited there. The host may have missed any number of changes. Blocks.
    pub(in super::super) fn collect_letters(
        &self,
        view: &ClusterView,
        name: &Text,
        host: &Text,
    ) -> Result<()> {
        let deployment = view.flows[name].value.id;
        // Both records of a flow that is being renamed exist for a moment, and the former one still has the letters.
        if view.successions.values().any(|succession| succession.heir.value.id == deployment) {
            return Ok(());
        }

        let own_folder = self.letters_folder(name);
        let ancestors = view.ancestors_of(name);
        for ancestor in ancestors.iter().rev().filter(|ancestor| !view.flows.contains_key(&ancestor.name)) {
            let former_folder = self.letters_folder(&ancestor.name);
            if former_folder.exists() && !own_folder.exists() {
                rename_durably(&former_folder, &own_folder)?;
            }
        }

        for (part, assignment) in view.parts_of(name) {
            if assignment.value.inherited_on.as_ref().is_some_and(|other| other != host) {
                remove_copy(&self.staged_letters(part))?;
            }
        }

        let letters = DeadLetters::in_folder(&own_folder);
        for heir in ancestors.iter().map(|ancestor| ancestor.deployment).chain([deployment]) {
            let folder = self.letters_of_heir(heir);
            for of_part in readable_paths(&folder) {
                letters.take_inherited(&of_part)?;
            }
            remove_copy(&folder)?;
        }
        Ok(())
    }
}
