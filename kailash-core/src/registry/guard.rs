//! Node guards, with which an application restricts the nodes that documents may use.

use std::path::Path;

use super::DeclaredValue;
use crate::{Map, Result, node::Spec, validate::Issue};

/// Decides which nodes a [`Registry`](super::Registry) accepts. It also checks the nodes of nested workflows.
pub trait NodeGuard: Send + Sync {
    /// Returns the reasons to reject a node of type `spec` with this `config`, or an empty list to accept it. Runs
    /// before the type parses the config.
    fn check(&self, spec: &Spec, config: &Map) -> Vec<Issue>;

    /// Like [`check`](Self::check), for a document whose relative paths start at `folder`.
    fn check_in(&self, spec: &Spec, config: &Map, _folder: &Path) -> Vec<Issue> {
        self.check(spec, config)
    }

    /// Checks a value by its role: in a config, and before each call for a type that does not
    /// [check its access](Spec::checks_access). Relative paths start at `folder`.
    ///
    /// # Errors
    /// The reason why access is denied.
    fn check_value(&self, _value: DeclaredValue<'_>, _folder: &Path) -> Result<()> {
        Ok(())
    }

    /// Checks that a node type may read the file at `path` while it is being configured.
    ///
    /// # Errors
    /// The reason why access is denied.
    fn check_file(&self, path: &Path) -> Result<()>;

    /// Checks that a document may read a var from the environment variable `name`.
    ///
    /// # Errors
    /// The reason why access is denied.
    fn check_environment(&self, _name: &str) -> Result<()> {
        Ok(())
    }
}
