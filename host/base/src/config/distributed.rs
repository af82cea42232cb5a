//! The `[distributed]` config section: the Redis through which workers run the nodes.

use kailash_core::{Error, Result, exec::check_queue};
use kailash_nodes_kit::secret::SecretRef;
use serde::{Deserialize, Serialize};

use super::RuntimeName;

/// The Redis to which a host with `runs.runtime = "distributed"` sends nodes. Flows also use it for hosts that are not
/// directly reachable.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DistributedSection {
    /// Secret that holds the Redis URL, which may contain a password: `env:NAME` or `file:PATH`.
    pub redis: SecretRef,
    /// Secret that holds the URL of a second Redis, which carries the items of flow links. Without it, they use
    /// `distributed.redis`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<SecretRef>,
    /// Prefix of all keys in Redis. Drivers and workers need the same one to work together.
    pub prefix: String,
    /// Queue for nodes that name no queue.
    pub queue: String,
}

impl Default for DistributedSection {
    fn default() -> Self {
        let redis = SecretRef::Env("KAILASH_REDIS".to_owned());
        Self { redis, payload: None, prefix: "kailash".to_owned(), queue: "default".to_owned() }
    }
}

impl DistributedSection {
    /// Rejects a runtime that this build does not support, and an invalid queue name.
    pub(super) fn validate(&self, runtime: RuntimeName) -> Result<()> {
        if runtime == RuntimeName::Distributed && !cfg!(feature = "redis") {
            return Err(Error::invalid("config.redis", "this build has no support for distributed runs")
                .at("runs.runtime")
                .with_hint("build Kailash with the feature `redis`"));
        }
        check_queue(&self.queue).map_err(|error| error.at("distributed.queue"))
    }
}
