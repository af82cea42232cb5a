//! [`ProgramInstaller`]: the port through which a device replaces the program that runs it.

use std::io::Read;

use kailash_core::{Result, Text, artifact::ArtifactHash};
use kailash_host_fleet::rollouts::RolloutOptions;

/// A program that a version of a set asks for.
#[derive(Clone, Debug)]
pub struct ProgramOrder {
    /// The name of the set.
    pub set: Text,
    /// Its version.
    pub version: Text,
    /// The attempt of its rollout.
    pub attempt: i64,
    /// The hash of the program.
    pub program: ArtifactHash,
    /// The observation and the deadline of the trial.
    pub options: RolloutOptions,
}

/// Replaces the program of this process, by a restart. Its methods block.
pub trait ProgramInstaller: Send + Sync {
    /// Returns whether this process is on trial or about to restart, so that no set may change.
    fn is_switching(&self) -> bool;

    /// Returns whether this process runs the program with this hash.
    fn runs(&self, program: ArtifactHash) -> Result<bool>;

    /// Refuses an order that has failed before, or any if the program cannot be replaced.
    fn check(&self, order: &ProgramOrder) -> Result<()>;

    /// Restarts with the program in `archive`, whose signature is valid.
    fn install(&self, order: &ProgramOrder, archive: &mut dyn Read) -> Result<()>;

    /// Restarts with the former program if `version` of `set` has brought this one. [`check`](Self::check) then
    /// refuses that order with `cause`.
    fn take_back(&self, set: &str, version: &str, cause: &str) -> Result<()>;
}
