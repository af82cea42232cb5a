//! What a sandboxed function may reach.

use std::path::PathBuf;

use kailash_core::{Text, node::Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a WebAssembly function may reach outside its sandbox. The default is nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Grants {
    /// Folders of the host that it may open.
    pub folders: Vec<FolderGrant>,
    /// Hosts that it may send HTTP requests to, each as `name` or `name:port`.
    #[schemars(transform = Role::HostPattern)]
    pub hosts: Vec<Text>,
    /// Whether it may read the real time.
    pub clock: bool,
    /// Whether its results depend on random numbers, so that a node is not pure. Every function gets secure ones.
    pub random: bool,
}

/// A folder of the host that a function may open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FolderGrant {
    /// The folder on the host.
    #[schemars(transform = Role::SharedFolder)]
    pub path: PathBuf,
    /// The path under which the function sees it, such as `/data`.
    #[schemars(transform = Role::Data)]
    pub mount: Text,
    /// Whether the function may change its contents.
    #[serde(default)]
    pub writable: bool,
}

impl FolderGrant {
    /// Creates a read-only grant.
    pub fn new(path: impl Into<PathBuf>, mount: impl Into<Text>) -> Self {
        Self { path: path.into(), mount: mount.into(), writable: false }
    }
}
