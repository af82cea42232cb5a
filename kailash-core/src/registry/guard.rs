//! A check of every node that a registry configures, for programs that restrict what documents may do.

use std::path::Path;

use crate::{Map, Result, node::Spec, validate::Issue};

/// Decides which nodes a [`Registry`](super::Registry) accepts. It also sees the nodes of nested workflows.
pub trait NodeGuard: Send + Sync {
    /// Why a node of type `spec` with this `config` is refused; empty if it is not. Runs before the type reads the config.
    fn check(&self, spec: &Spec, config: &Map) -> Vec<Issue>;

    /// Checks that a node type may read the file at `path` while it is configured.
    ///
    /// # Errors
    /// Why it may not.
    fn check_file(&self, path: &Path) -> Result<()>;
}
