//! Stores flows on disk: the deployment in `NAME/flow.json`, and the durable links and dead letters in `NAME/links/`.
//!
//! The commit log that the flows share is beside their folders.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Map, Result, Text, folders::rename_durably, log::RESTORED_MARK};
use kailash_host_base::{
    files::{private_folder, write_atomically},
    unusable_files::UnusableFiles,
};
use kailash_runtime::{COMMITS_FOLDER, FlowRuntime};
use serde::{Deserialize, Serialize};

use super::peers::RemoteNodes;

/// The folder of [`kailash_runtime::DeadLetters`] among the links.
const DEAD_LETTERS: &str = "dead-letters";

/// The state to which the host restores a flow at startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum DesiredState {
    /// The flow should run.
    #[default]
    Running,
    /// The flow was stopped on request.
    Stopped,
    /// The sources have emitted all their items, so a restart would repeat all work.
    Ended,
}

/// The isolation between the nodes of a flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Isolate {
    /// Each node runs in a separate process.
    Process,
}

/// The stored deployment of a flow.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Deployment {
    /// The version of its workflow.
    pub(super) version: u32,
    #[serde(default)]
    pub(super) parameters: Map,
    /// The nodes that run on other hosts.
    #[serde(default)]
    #[serde(rename = "elsewhere")]
    pub(super) remote: RemoteNodes,
    /// The isolation of the nodes, if any.
    #[serde(default)]
    pub(super) isolate: Option<Isolate>,
    #[serde(rename = "wanted")]
    pub(super) desired: DesiredState,
    /// Set if a rollout has deployed the flow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rollout: Option<RolloutOrigin>,
    /// Set if the flow has taken over the folder of one with another name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) renaming: Option<Renaming>,
}

/// The last change of a flow's name. It is stored before the folder is renamed, which a start then completes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Renaming {
    pub(super) from: Text,
    pub(super) to: Text,
}

/// What a host ran before a rollout took over a flow.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RolloutOrigin {
    pub(super) replaced: Option<Box<Deployment>>,
    /// Whether the host has left the rollout, and has the flow only for its saved state.
    #[serde(default)]
    pub(super) is_unassigned: bool,
}

impl Deployment {
    pub(super) fn is_unassigned(&self) -> bool {
        self.rollout.as_ref().is_some_and(|origin| origin.is_unassigned)
    }

    /// Returns whether both deployments run the same local nodes with the same version and parameters.
    pub(super) fn is_equivalent(&self, other: &Self) -> bool {
        (self.version, &self.parameters) == (other.version, &other.parameters)
            && self.remote.hosts.keys().eq(other.remote.hosts.keys())
    }

    /// Returns whether both deployments run all nodes in this process, which a reload requires.
    pub(super) fn can_reload_from(&self, other: &Self) -> bool {
        ![self, other].iter().any(|deployment| deployment.is_multi_host() || deployment.isolate.is_some())
    }

    /// Returns whether other hosts run a part of the flow.
    pub(super) fn is_multi_host(&self) -> bool {
        !self.remote.hosts.is_empty()
    }
}

/// A folder of flows, named after their registered workflows. All methods block.
pub(super) struct FlowStore(PathBuf);

impl FlowStore {
    /// Returns the store in the data folder of a host.
    pub(super) fn new(data: &Path) -> Self {
        Self(data.join("flows"))
    }

    /// Loads every readable deployment, and deletes the leftover links of ended single-host flows.
    pub(super) fn load_all(&self, unusable: &UnusableFiles) -> Vec<(Text, Deployment)> {
        let mut deployments = self.read_all(unusable);
        deployments.retain_mut(|(name, deployment)| {
            let Some(renaming) = deployment.renaming.as_ref().filter(|renaming| renaming.from == *name)
            else {
                return true;
            };
            let renamed = self.rename(renaming).inspect(|()| *name = renaming.to.clone());
            renamed.map_err(|error| unusable.report(&self.file(name), "the flow is skipped", error)).is_ok()
        });

        for (name, _) in deployments.iter().filter(|(_, deployment)| {
            deployment.desired == DesiredState::Ended && !deployment.is_multi_host()
        }) {
            self.remove_ended_links(name).unwrap_or_else(|error| {
                tracing::warn!(
                    target: "kailash::host::flows::store",
                    flow = %name,
                    %error,
                    "cannot delete the links of an ended flow"
                );
            });
        }
        deployments
    }

    /// Like [`FlowStore::load_all`], but changes nothing.
    pub(super) fn read_all(&self, unusable: &UnusableFiles) -> Vec<(Text, Deployment)> {
        let entries = fs::read_dir(&self.0).map_err(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                unusable.report(&self.0, "the flows in it are skipped", Error::io(&self.0, error));
            }
        });
        let is_flow = |entry: &fs::DirEntry| !entry.path().is_file() && entry.file_name() != COMMITS_FOLDER;
        let folders = entries.into_iter().flatten().flatten().filter(is_flow);
        let mut deployments = Vec::new();
        for name in folders.filter_map(|entry| entry.file_name().into_string().ok()) {
            match self.load(&name) {
                Ok(deployment) => deployments.push((name.into(), deployment)),
                Err(error) => {
                    unusable.report(&self.file(&name), "the flow is skipped; its links are kept", error);
                }
            }
        }
        deployments
    }

    pub(super) fn load(&self, name: &str) -> Result<Deployment> {
        let path = self.file(name);
        let text = fs::read(&path).map_err(|error| Error::io(&path, error))?;
        let damaged = |error: serde_json::Error| Error::invalid("flow.damaged", error.to_string());
        serde_json::from_slice(&text).map_err(|error| damaged(error).at(path.display().to_string()))
    }

    pub(super) fn save(&self, name: &str, deployment: &Deployment) -> Result<()> {
        let folder = self.0.join(name);
        private_folder(&folder)?;
        let text = serde_json::to_vec(deployment).map_err(|error| Error::internal(error.to_string()))?;
        write_atomically(&self.file(name), &text)
    }

    /// Stores `deployment` as the successor of the flow `former`, whose folder it takes over. After a crash, exactly one
    /// of both exists.
    pub(super) fn save_over(&self, former: &Text, name: &Text, deployment: &mut Deployment) -> Result<()> {
        if former == name {
            return self.save(name, deployment);
        }

        let renaming = Renaming { from: former.clone(), to: name.clone() };
        deployment.renaming = Some(renaming.clone());
        self.save(former, deployment)?;
        self.rename(&renaming)
    }

    fn rename(&self, Renaming { from, to }: &Renaming) -> Result<()> {
        rename_durably(&self.0.join(from.as_str()), &self.0.join(to.as_str()))
    }

    /// Stores that a flow has ended, and deletes its durable links unless other hosts may still need them.
    pub(super) fn mark_ended(&self, name: &str, deployment: Deployment) -> Result<()> {
        let is_multi_host = deployment.is_multi_host();
        self.save(name, &Deployment { desired: DesiredState::Ended, ..deployment })?;
        if is_multi_host { Ok(()) } else { self.remove_ended_links(name) }
    }

    fn remove_ended_links(&self, name: &str) -> Result<()> {
        FlowRuntime::remove_ended(&self.links(name))?;
        self.remove_links(name)
    }

    /// Returns whether a flow has ledgers, which hold its saved state and the items in its durable links, or dead letters.
    pub(super) fn has_ledgers(&self, name: &str) -> Result<bool> {
        let links = self.links(name);
        match fs::read_dir(&links) {
            Ok(mut entries) => Ok(entries.any(|entry| !entry.is_ok_and(|entry| entry.path().is_file()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(Error::io(&links, error)),
        }
    }

    /// Deletes the durable links of a flow that does not run. Its dead letters remain.
    pub(super) fn remove_links(&self, name: &str) -> Result<()> {
        let links = self.links(name);
        let remove_entry = |entry: io::Result<fs::DirEntry>| match entry?.path() {
            path if path.ends_with(DEAD_LETTERS) => Ok(()),
            path if path.is_dir() => fs::remove_dir_all(path),
            path => fs::remove_file(path),
        };
        let removed = if links.join(DEAD_LETTERS).exists() {
            fs::read_dir(&links).and_then(|mut entries| entries.try_for_each(remove_entry))
        } else {
            fs::remove_dir_all(&links)
        };
        match removed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(&links, error)),
            _ => Ok(()),
        }
    }

    pub(super) fn remove(&self, name: &str) -> Result<()> {
        // Delete the deployment first: the other files have no effect without it.
        let file = self.file(name);
        let folder = self.0.join(name);
        fs::remove_file(&file).map_err(|error| Error::io(&file, error))?;
        fs::remove_dir_all(&folder).map_err(|error| Error::io(&folder, error))
    }

    /// Returns the folder that holds all flows.
    pub(super) fn folder(&self) -> &Path {
        &self.0
    }

    /// Returns the folder of a flow's durable links.
    pub(super) fn links(&self, name: &str) -> PathBuf {
        self.0.join(name).join("links")
    }

    pub(super) fn restored_mark(&self, name: &str) -> PathBuf {
        self.0.join(name).join(RESTORED_MARK)
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.0.join(name).join("flow.json")
    }
}
