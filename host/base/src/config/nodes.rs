//! Builds the node policy from the `[nodes]` config section.

use kailash_core::Result;
use kailash_nodes_kit::policy::NodePolicy;

use super::Config;

impl Config {
    /// Returns the policy of the `[nodes]` section, for `ServiceOptions::policy`. Without the section, the policy
    /// allows everything. Blocks.
    ///
    /// # Errors
    /// As [`NodePolicy::new`].
    pub fn node_policy(&self) -> Result<NodePolicy> {
        let confined = |settings| NodePolicy::new(settings, Some(&self.host.data));
        self.nodes.as_ref().map_or_else(|| Ok(NodePolicy::default()), confined)
    }
}
