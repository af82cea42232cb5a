//! What a folder says about the hosts that `kailash deploy` starts for it.

use serde::Deserialize;

/// The key `deploy` of `kailash.yaml`.
#[derive(Clone, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DeploySettings {
    pub(crate) replicas: u16,
    /// The port of the first host's API on loopback. The others follow it.
    pub(crate) port: u16,
    /// The ports on which nodes listen.
    pub(crate) ports: Vec<u16>,
    /// The cores that Kubernetes reserves. They are no limit.
    pub(crate) cpu: f64,
    pub(crate) memory_mb: u32,
    pub(crate) storage_mb: u32,
    /// Whether the image has Python and ffmpeg. By default the node types decide.
    pub(crate) python: Option<bool>,
}

impl Default for DeploySettings {
    fn default() -> Self {
        Self {
            replicas: 1,
            port: 8470,
            ports: Vec::new(),
            cpu: 0.25,
            memory_mb: 1024,
            storage_mb: 4096,
            python: None,
        }
    }
}
