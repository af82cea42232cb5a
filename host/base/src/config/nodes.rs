//! Builds the node policy from the `[nodes]` config section.

use std::path::PathBuf;

use kailash_core::Result;
use kailash_edge::monitor::collect::usable_memory;
use kailash_nodes_kit::policy::NodePolicy;
use kailash_nodes_kit::secret::SecretRef;
use kailash_runtime::MemoryLimits;

use super::Config;

/// The folder `cluster` has the keys of the cluster in its log.
const KEYS_IN_DATA_FOLDER: [&str; 5] =
    ["keys.json", "key-restrictions.json", "keys-required", "cluster", "device/credentials.json"];

impl Config {
    /// Returns the policy of the `[nodes]` section, for `ServiceOptions::policy`. Without the section, the policy
    /// allows everything but the host's own keys. Blocks.
    ///
    /// # Errors
    /// As [`NodePolicy::new`].
    pub fn node_policy(&self) -> Result<NodePolicy> {
        let policy = match &self.nodes {
            Some(settings) => NodePolicy::new(settings, Some(&self.host.data))?,
            None => NodePolicy::default(),
        };
        Ok(policy.closing_keys(self.key_files()))
    }

    /// Returns the memory that one run and one flow may take. Blocks.
    #[must_use]
    pub fn memory_limits(&self) -> MemoryLimits {
        let mut limits = MemoryLimits::for_machine(usable_memory());
        limits.run_bytes = self.runs.max_value_bytes.unwrap_or(limits.run_bytes);
        limits.flow_bytes = self.flows.max_memory_bytes.unwrap_or(limits.flow_bytes);
        limits
    }

    /// Returns the files and folders that hold the keys of the host, or decide who needs one.
    #[must_use]
    pub fn key_files(&self) -> Vec<PathBuf> {
        let mut files: Vec<PathBuf> =
            KEYS_IN_DATA_FOLDER.iter().map(|name| self.host.data.join(name)).collect();
        files.extend(self.identity.tls.key.clone());

        let device_key = self.edge.as_ref().and_then(|edge| edge.api_key.as_ref()?.reference());
        let tokens = self.identity.cluster_token.iter().chain(&self.identity.second_cluster_token);
        for secret in tokens.chain(&device_key) {
            if let SecretRef::File(path) = secret {
                files.push(path.clone());
            }
        }
        files
    }
}
