//! Recognizes devices by their keys. Nothing is cached, so a revocation applies to the next request.

use std::{collections::BTreeMap, fmt, sync::Arc};

use kailash_core::{Error, ErrorKind, Result, RunId, Text};
use kailash_host_base::clock::HostClock;

use super::{
    HubMetrics,
    database::{HubDatabase, SqlParam, SqlRow, params},
    senders::KeySenders,
};
use crate::uplink::LogPosition;

/// A device that has shown a valid key. Each use checks the key again.
#[derive(Clone)]
pub struct DeviceIdentity {
    pub(super) id: i64,
    name: Text,
    key_hash: blake3::Hash,
}

impl DeviceIdentity {
    /// Returns the name of the device.
    #[must_use]
    pub fn name(&self) -> &Text {
        &self.name
    }
}

impl fmt::Debug for DeviceIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeviceIdentity").field("name", &self.name).finish_non_exhaustive()
    }
}

/// What the request of a device needs from the database.
pub(super) struct DeviceState {
    pub(super) id: i64,
    pub(super) name: Text,
    pub(super) labels: BTreeMap<Text, Text>,
    pub(super) position: LogPosition,
    pub(super) replica_token: i64,
    pub(super) catalog_token: i64,
    pub(super) senders: KeySenders,
    /// The digest of the stored reports on its flows.
    pub(super) flows_digest: Option<u32>,
}

/// Returns the stored form of a key or a code. They are random, so a slow password hash would add nothing.
pub(super) fn hash_param(secret: &str) -> SqlParam {
    blake3::hash(secret.as_bytes()).as_bytes().as_slice().into()
}

/// Reads the upload position from a row of `hub_devices`.
pub(super) fn stored_position(row: &SqlRow) -> Result<LogPosition> {
    let last = row.bytes("position_last")?.first_chunk().map(|id| RunId::from_u128(u128::from_be_bytes(*id)));
    Ok(LogPosition { next: row.integer("position_next")?.cast_unsigned(), last })
}

pub(super) fn revoked() -> Error {
    Error::new(ErrorKind::Denied, "hub.key_revoked", "the device's key was revoked")
        .with_hint("enrol the device again with a new code")
}

/// Checks the keys of devices.
pub(super) struct DeviceAuthenticator {
    pub(super) database: Arc<HubDatabase>,
    pub(super) clock: HostClock,
    pub(super) metrics: Arc<HubMetrics>,
}

impl DeviceAuthenticator {
    pub(super) async fn authenticate(&self, key: &str) -> Result<DeviceIdentity> {
        let key_hash = blake3::hash(key.as_bytes());
        let DeviceState { id, name, .. } = self.state_by_key(&key_hash).await?;
        Ok(DeviceIdentity { id, name, key_hash })
    }

    /// Checks the key of `device`, and returns its state.
    pub(super) async fn state_of(&self, device: &DeviceIdentity) -> Result<DeviceState> {
        self.state_by_key(&device.key_hash).await
    }

    async fn state_by_key(&self, key_hash: &blake3::Hash) -> Result<DeviceState> {
        let sql = "SELECT id, name, labels, is_revoked, key_expires_ms, position_next, position_last, replica_token, \
                   (SELECT catalog_token FROM hub_state) AS catalog_token, \
                   COALESCE(senders, '{}') AS senders, COALESCE(flows_digest, -1) AS flows_digest \
                   FROM hub_devices LEFT JOIN hub_health ON device = id WHERE key_hash = ?";
        let key = params![key_hash.as_bytes().as_slice()];
        let row = self.database.read().await?.fetch_optional(sql, key).await?;
        let Some(row) = row else {
            let error = Error::new(ErrorKind::Denied, "hub.key_wrong", "no device of this hub has this key");
            return Err(deny(
                &self.metrics,
                error.with_hint("enrol the device with a code from `kailash hub code`"),
            ));
        };
        if row.flag("is_revoked")? {
            return Err(deny(&self.metrics, revoked()));
        }
        if let Some(expiry) =
            row.optional_time("key_expires_ms")?.filter(|expiry| *expiry <= self.clock.wall())
        {
            let message = format!("the device's key expired at {expiry}");
            let error = Error::new(ErrorKind::Denied, "hub.key_expired", message);
            return Err(deny(
                &self.metrics,
                error.with_hint("extend the key at the hub, or enrol the device again"),
            ));
        }
        Ok(DeviceState {
            id: row.integer("id")?,
            name: row.text("name")?,
            labels: row.json("labels")?,
            position: stored_position(&row)?,
            replica_token: row.integer("replica_token")?,
            catalog_token: row.integer("catalog_token")?,
            senders: row.json("senders").unwrap_or_default(),
            flows_digest: row.integer("flows_digest")?.try_into().ok(),
        })
    }
}

/// Counts a rejected key or code.
pub(super) fn deny(metrics: &HubMetrics, error: Error) -> Error {
    metrics.denied.inc();
    error
}
