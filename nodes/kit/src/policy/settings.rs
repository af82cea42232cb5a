//! The `[nodes]` section of the host config: the permissions of nodes.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use kailash_core::path_text;
use serde::{Deserialize, Serialize};

use crate::python_settings::PythonSettings;

/// The resources that nodes may access. Everything that is not listed is denied, except that an omitted `types` allows
/// all node types but `EdgeMigration`, `Program` and `StartRun`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PolicySettings {
    /// Folders and files that nodes may read.
    #[serde(with = "path_text::list")]
    pub read: Vec<PathBuf>,
    /// Folders that nodes may read and write.
    #[serde(with = "path_text::list")]
    pub write: Vec<PathBuf>,
    /// Folders and files that `file:` references may name. Nodes cannot read them as data.
    #[serde(with = "path_text::list")]
    pub secret_files: Vec<PathBuf>,
    /// Environment variables that `env:` references may name: `NAME`, or `PREFIX*`.
    pub env: Vec<String>,
    /// Hosts that nodes may connect to: a name, `*.domain`, an address or `*`, each with an optional `:port`.
    pub hosts: Vec<String>,
    /// Whether nodes may connect to listed hosts that have private or loopback addresses.
    pub private_addresses: bool,
    /// Whether nodes may connect to listed hosts that have link-local addresses, where cloud providers serve
    /// credentials.
    pub link_local_addresses: bool,
    /// The proxy for all HTTP requests of nodes. Variables such as `HTTPS_PROXY` are ignored.
    pub proxy: Option<String>,
    /// Addresses that nodes may listen on.
    pub listen: Vec<SocketAddr>,
    /// The node types that documents may use; all but `EdgeMigration`, `Program` and `StartRun` if omitted.
    pub types: Option<Vec<String>>,
    /// Programs that nodes may start, by path or by a name in `PATH`: `ffmpeg` for cameras, the program of a `Program`
    /// node, the interpreter of a virtual environment. No other `nodes` setting restricts what they do.
    #[serde(with = "path_text::list")]
    pub programs: Vec<PathBuf>,
    /// Device files that nodes may open, such as `/dev/video0` or `/dev/ttyUSB0`.
    #[serde(with = "path_text::list")]
    pub devices: Vec<PathBuf>,
    /// The machines among `hosts` and `devices` that nodes may also write to, in the same spelling.
    pub machine_writes: Vec<String>,
    /// Whether Python code may run outside the sandbox, where no other `nodes` setting restricts it.
    pub trusted_python: bool,
    /// Limits of Python processes.
    pub python: PythonLimits,
}

/// Limits of Python processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PythonLimits {
    /// The maximum number of concurrent Python processes; further calls wait. Those of `Python` nodes do not count.
    pub max_processes: usize,
    /// The address space limit of one Python process, in MiB.
    pub memory_mb: u32,
    /// The maximum duration of one Python call, in seconds. A node with a longer `timeout` is refused at registration.
    pub timeout_s: u32,
}

impl Default for PythonLimits {
    fn default() -> Self {
        Self { max_processes: PythonSettings::default().max_workers, memory_mb: 512, timeout_s: 30 }
    }
}

impl PythonLimits {
    #[doc(hidden)]
    pub fn timeout(self) -> Duration {
        Duration::from_secs(self.timeout_s.into())
    }

    /// Returns the settings of a pool that enforces these limits.
    pub(super) fn pool_settings(self) -> PythonSettings {
        let defaults = PythonSettings::default();
        PythonSettings {
            max_workers: self.max_processes,
            memory: u64::from(self.memory_mb) << 20,
            default_timeout: defaults.default_timeout.min(self.timeout()),
            ..defaults
        }
    }
}
