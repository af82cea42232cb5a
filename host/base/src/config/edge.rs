//! The `[edge]` config section, which makes a host a device: its hub, its pipelines and its results.

use std::{fmt, path::PathBuf};

use kailash_core::{Error, Result, path_text, secrets::MASK};
use kailash_nodes_kit::secret::SecretRef;
use serde::{Deserialize, Serialize};

use super::{Config, Endpoint, JournalStorage, validate::MAX_SECONDS};
use crate::signatures::SignerKey;

/// A terabyte, which keeps the number of bytes far from an overflow.
const MAX_MB: u64 = 1 << 20;

const MAX_DAYS: u64 = 36_600;

/// Settings of a device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct EdgeSection {
    /// URL of the hub. The default is the hub at which the device was enrolled, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cloud_url: Option<Endpoint>,
    /// Key of this device at the hub, or `env:NAME` or `file:PATH` to read it from there. The default is the key that
    /// the enrolment stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_key: Option<DeviceKey>,
    /// PEM file with the certificate of the hub or of its authority. If set, no other server is trusted.
    #[serde(skip_serializing_if = "Option::is_none", with = "path_text::optional")]
    pub ca_file: Option<PathBuf>,
    /// Whether the device syncs by itself. If false, it syncs only on request.
    pub auto_sync: bool,
    /// Time between two syncs in seconds. A backlog is sent at once.
    pub sync_interval: u64,
    /// Time between two checks of the connection in seconds; FlowMason's default is 30. When a check finds the hub
    /// again, the device syncs at once. By default, only syncs check the connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ping_interval: Option<u64>,
    /// Seconds for which every sync must have failed before the device raises an alert; 0 for never.
    pub sync_alert_after_s: u64,
    /// Folder of the pipelines, settings and state. The default is `pipelines` in the data folder.
    #[serde(skip_serializing_if = "Option::is_none", with = "path_text::optional")]
    pub pipeline_cache_dir: Option<PathBuf>,
    /// Size of the pipelines, settings and state in MiB at which more are refused. None is ever evicted.
    pub pipeline_cache_size_mb: u64,
    /// Days without a sync or a new copy after which a pipeline is marked as stale. It still runs.
    pub pipeline_ttl_days: u64,
    /// Folder of the result log. The default is `results` in the data folder.
    #[serde(skip_serializing_if = "Option::is_none", with = "path_text::optional")]
    pub result_store_dir: Option<PathBuf>,
    /// Days for which a delivered result is retained, and can be sent again to a hub that was restored from a backup.
    /// Without a hub, it applies to all results.
    pub result_retention_days: u64,
    /// Maximum number of delivered results that are retained. The default is no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_results: Option<u64>,
    /// Maximum size of the result log in MiB. Delivered results make room first.
    pub outbox_mb: u64,
    /// What happens when undelivered results fill the log: `drop_oldest` or `reject_runs`.
    pub when_full: OutboxPolicy,
    /// Whether an idle device writes nothing: the monitor, warming and resource data stay in memory, and runs are not
    /// listed in the audit log.
    pub spare_flash: bool,
    /// Public keys, one of which must have signed a program that the hub assigns. Without any, the device keeps its
    /// program.
    pub upgrade_keys: Vec<String>,
    /// What operators may ask of this device through its hub: `none`; `read` for the status, the logs and the dead
    /// letters of flows; or `repair` to also restart flows, and to retry and remove dead letters.
    pub hub_requests: HubRequests,
}

/// What operators may ask of a device through its hub. Each level includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HubRequests {
    /// Nothing.
    #[default]
    None,
    /// The status, the logs and the dead letters of flows.
    Read,
    /// Restarts of flows, and retries and removals of dead letters.
    Repair,
}

impl HubRequests {
    /// Returns the name that the config uses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Read => "read",
            Self::Repair => "repair",
        }
    }

    /// Returns whether the device takes no requests.
    #[must_use]
    pub fn is_none(&self) -> bool {
        *self == Self::None
    }
}

/// What a device does when undelivered results fill its result log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum OutboxPolicy {
    /// Deletes the oldest results, counts them, and sends the hub an alert.
    #[default]
    DropOldest,
    /// Rejects new runs before they start. Runs that have started still store their results.
    RejectRuns,
}

/// The key of a device, or a reference to it. `Debug` hides it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DeviceKey(String);

impl DeviceKey {
    /// Takes a key, `env:NAME` or `file:PATH`.
    pub fn new(key: impl Into<String>) -> Self {
        Self(key.into())
    }

    /// Returns where the key is stored, unless the config holds it.
    pub(super) fn reference(&self) -> Option<SecretRef> {
        SecretRef::parse(&self.0)
    }

    /// Returns this if it is a reference, and otherwise a mask to show in its place.
    #[must_use]
    pub fn masked(&self) -> Self {
        if SecretRef::parse(&self.0).is_some() { self.clone() } else { Self::new(MASK) }
    }

    /// Returns the key. Blocks while it reads a file.
    #[doc(hidden)]
    pub fn read(&self) -> Result<String> {
        SecretRef::parse(&self.0)
            .map_or_else(|| Ok(self.0.clone()), |secret| secret.read_blocking("config.secret"))
    }
}

impl fmt::Debug for DeviceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DeviceKey(..)")
    }
}

impl Default for EdgeSection {
    fn default() -> Self {
        Self {
            cloud_url: None,
            api_key: None,
            ca_file: None,
            auto_sync: true,
            sync_interval: 60,
            ping_interval: None,
            sync_alert_after_s: 3600,
            pipeline_cache_dir: None,
            pipeline_cache_size_mb: 100,
            pipeline_ttl_days: 30,
            result_store_dir: None,
            result_retention_days: 30,
            max_results: None,
            outbox_mb: 1024,
            when_full: OutboxPolicy::default(),
            spare_flash: true,
            upgrade_keys: Vec::new(),
            hub_requests: HubRequests::None,
        }
    }
}

impl EdgeSection {
    /// Parses [`upgrade_keys`](Self::upgrade_keys).
    #[doc(hidden)]
    pub fn upgrade_signers(&self) -> Result<Vec<SignerKey>> {
        let signers: Result<_> = self.upgrade_keys.iter().map(|key| key.parse()).collect();
        signers.map_err(|error| error.at("edge.upgrade_keys"))
    }
}

impl Config {
    /// Returns whether this is a device that avoids writes to its disk.
    #[doc(hidden)]
    pub fn spares_flash(&self) -> bool {
        self.edge.as_ref().is_some_and(|edge| edge.spare_flash)
    }

    pub(super) fn validate_edge(&self) -> Result<()> {
        let Some(edge) = &self.edge else { return Ok(()) };
        if !self.journal.enabled || self.journal.place == JournalStorage::Cluster {
            let error = Error::invalid("config.invalid", "a device needs a journal in its own data folder");
            return Err(error.at("journal").with_hint("remove `enabled` and `place`, or remove `[edge]`"));
        }
        let limits = [
            ("sync_interval", edge.sync_interval, MAX_SECONDS),
            ("ping_interval", edge.ping_interval.unwrap_or(1), MAX_SECONDS),
            ("pipeline_cache_size_mb", edge.pipeline_cache_size_mb, MAX_MB),
            ("pipeline_ttl_days", edge.pipeline_ttl_days, MAX_DAYS),
            ("result_retention_days", edge.result_retention_days, MAX_DAYS),
            ("outbox_mb", edge.outbox_mb, MAX_MB),
        ];
        for (key, value, max) in limits {
            if !(1..=max).contains(&value) {
                let message = format!("the value must be from 1 to {max}, not {value}");
                return Err(Error::invalid("config.bounds", message).at(format!("edge.{key}")));
            }
        }
        edge.upgrade_signers().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::DeviceKey;
    use crate::config::Layers;

    #[test]
    fn values_out_of_range_are_rejected() {
        for setting in ["edge.outbox_mb=0", "edge.ping_interval=0", "edge.sync_interval=99999999999"] {
            let error = Layers::new().settings([setting]).unwrap().config().unwrap_err();
            assert_eq!((error.code(), error.place()), ("config.bounds", setting.split('=').next()));
        }
    }

    #[test]
    fn key_does_not_appear_in_debug_output() {
        let config = Layers::new().text("[edge]\napi_key = 'very-secret'").unwrap().config().unwrap();
        assert!(!format!("{config:?}").contains("very-secret"));
        let key = config.edge.unwrap().api_key.unwrap();
        assert_eq!((key.read().unwrap().as_str(), key.masked()), ("very-secret", DeviceKey::new("***")));
        assert_eq!(DeviceKey::new("env:KEY").masked(), DeviceKey::new("env:KEY"));
    }
}
