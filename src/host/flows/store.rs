//! Flows on disk: `NAME/flow.json` says what should run, `NAME/links/` is what its durable links hold.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Map, Result, Text};
use serde::{Deserialize, Serialize};

use super::peers::Elsewhere;
use crate::host::{unusable::UnusableFiles, whole_file};

/// What becomes of a flow when the host starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Wanted {
    /// It runs.
    Running,
    /// Somebody stopped it.
    Stopped,
    /// Its sources gave all that they had: it would do everything again.
    Ended,
}

/// How the nodes of a flow are kept apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Isolate {
    /// Each has a process of its own.
    Process,
}

/// What somebody wants of a flow.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Order {
    /// The version of its workflow.
    pub(super) version: u32,
    #[serde(default)]
    pub(super) parameters: Map,
    /// Its nodes at other hosts.
    #[serde(default)]
    pub(super) elsewhere: Elsewhere,
    /// How its nodes are kept apart, if they are.
    #[serde(default)]
    pub(super) isolate: Option<Isolate>,
    pub(super) wanted: Wanted,
}

impl Order {
    /// Whether the same nodes would do the same here.
    pub(super) fn does_the_same(&self, other: &Self) -> bool {
        (self.version, &self.parameters) == (other.version, &other.parameters)
            && self.elsewhere.hosts.keys().eq(other.elsewhere.hosts.keys())
    }

    /// Whether its nodes work at the same places, all of them in this process.
    pub(super) fn is_kept_as(&self, other: &Self) -> bool {
        ![self, other].iter().any(|order| order.is_shared() || order.isolate.is_some())
    }

    /// Whether other hosts have a part of it.
    pub(super) fn is_shared(&self) -> bool {
        !self.elsewhere.hosts.is_empty()
    }
}

/// A folder of flows. Their names are those of registered workflows. Everything blocks.
pub(super) struct Store(PathBuf);

impl Store {
    /// The flows in the data folder of a host.
    pub(super) fn new(data: &Path) -> Self {
        Self(data.join("flows"))
    }

    /// Every flow that can be read.
    pub(super) fn all(&self, unusable: &UnusableFiles) -> Vec<(Text, Order)> {
        let all = self.read_all(unusable);
        for (name, _) in all.iter().filter(|(_, order)| order.wanted == Wanted::Ended && !order.is_shared()) {
            self.forget(name).unwrap_or_else(|error| tracing::warn!(flow = %name, %error, "not forgotten"));
        }
        all
    }

    /// [`Store::all`] that changes nothing.
    pub(super) fn read_all(&self, unusable: &UnusableFiles) -> Vec<(Text, Order)> {
        let entries = fs::read_dir(&self.0).map_err(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                unusable.report(&self.0, "the flows in it are left out", Error::io(&self.0, error));
            }
        });
        let folders = entries.into_iter().flatten().flatten().filter(|entry| !entry.path().is_file());
        let mut all = Vec::new();
        for name in folders.filter_map(|entry| entry.file_name().into_string().ok()) {
            match self.order(&name) {
                Ok(order) => all.push((name.into(), order)),
                Err(error) => {
                    unusable.report(&self.file(&name), "the flow is left out; its links stay", error);
                }
            }
        }
        all
    }

    pub(super) fn order(&self, name: &str) -> Result<Order> {
        let path = self.file(name);
        let text = fs::read(&path).map_err(|error| Error::io(&path, error))?;
        let wrong = |error: serde_json::Error| Error::invalid("flow.damaged", error.to_string());
        serde_json::from_slice(&text).map_err(|error| wrong(error).at(path.display().to_string()))
    }

    pub(super) fn keep(&self, name: &str, order: &Order) -> Result<()> {
        let folder = self.0.join(name);
        fs::create_dir_all(&folder).map_err(|error| Error::io(&folder, error))?;
        let text = serde_json::to_vec(order).map_err(|error| Error::internal(error.to_string()))?;
        whole_file(&self.file(name), &text)
    }

    /// Notes that a flow has ended, and forgets what its durable links held unless other hosts may still want it.
    pub(super) fn end(&self, name: &str, order: Order) -> Result<()> {
        let is_shared = order.is_shared();
        self.keep(name, &Order { wanted: Wanted::Ended, ..order })?;
        if is_shared { Ok(()) } else { self.forget(name) }
    }

    /// Forgets what the durable links of a flow held that had ended.
    fn forget(&self, name: &str) -> Result<()> {
        let links = self.links(name);
        match fs::remove_dir_all(&links) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(&links, error)),
            _ => Ok(()),
        }
    }

    pub(super) fn remove(&self, name: &str) -> Result<()> {
        // First what says that it should run: the rest means nothing without it.
        let (file, folder) = (self.file(name), self.0.join(name));
        fs::remove_file(&file).map_err(|error| Error::io(&file, error))?;
        fs::remove_dir_all(&folder).map_err(|error| Error::io(&folder, error))
    }

    /// Where its durable links lie.
    pub(super) fn links(&self, name: &str) -> PathBuf {
        self.0.join(name).join("links")
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.0.join(name).join("flow.json")
    }
}
