//! The service through which a host gives its limits of memory to every flow and trial that uses its services.

use std::process::Command;

use kailash_core::{DEFAULT_MAX_VALUE_BYTES, Services};

/// The environment variable that passes the limit of a flow to the processes of its nodes.
const FLOW_BYTES_ENV_VAR: &str = "KAILASH_NODE_MEMORY_BYTES";

/// The memory that one run and one flow may take. Both are 16 GiB by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemoryLimits {
    /// The limit of a run whose runtime has no [settings](crate::Settings) of its own, such as a trial.
    pub run_bytes: u64,
    /// The limit for what the nodes of a flow hold together: their state by key, their open windows and their buffers.
    pub flow_bytes: u64,
}

impl Default for MemoryLimits {
    fn default() -> Self {
        Self { run_bytes: DEFAULT_MAX_VALUE_BYTES, flow_bytes: DEFAULT_MAX_VALUE_BYTES }
    }
}

impl MemoryLimits {
    /// Returns the limits for a process that may use `usable` bytes: half of them each, and at most the default.
    #[must_use]
    pub fn for_machine(usable: Option<u64>) -> Self {
        let bytes = DEFAULT_MAX_VALUE_BYTES.min(usable.unwrap_or(u64::MAX) / 2);
        Self { run_bytes: bytes, flow_bytes: bytes }
    }

    /// Returns the limits in `services`, or the default.
    #[must_use]
    pub fn of(services: &Services) -> Self {
        services.get::<Self>().copied().unwrap_or_default()
    }

    /// Passes the limit of a flow to the process of a node that `command` starts.
    pub fn pass_to(self, command: &mut Command) {
        command.env(FLOW_BYTES_ENV_VAR, self.flow_bytes.to_string());
    }

    /// Returns these limits with the one that the parent process has passed.
    #[must_use]
    pub fn with_inherited(self) -> Self {
        let inherited = std::env::var(FLOW_BYTES_ENV_VAR).ok().and_then(|bytes| bytes.parse().ok());
        Self { flow_bytes: inherited.unwrap_or(self.flow_bytes), ..self }
    }
}
