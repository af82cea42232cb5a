//! The sets that a hub assigns to its devices. Their content is opaque here.
//!
//! ```text
//! start ──> rollout ──assignments, in the replies to uploads──> devices ──> gateway: releases and artifacts
//!              ^                                                   │
//!              └────── controller <──reports, in the uploads───────┘
//! ```

mod controller;
mod gateway;
mod rollout;
mod snapshot;
#[cfg(test)]
mod tests;
mod watch;

use std::sync::Arc;

use kailash_core::{Error, Result, Text, Value, exec::Timestamp};
use kailash_edge::desired::RolloutOptions;
use kailash_host_base::clock::HostClock;
use tokio::sync::Notify;

pub(super) use self::gateway::SetGateway;
use self::rollout::conflict;
pub use self::{
    rollout::{AssignedVersion, DeviceRollout},
    snapshot::{RolloutDevice, RolloutSnapshot},
    watch::{ContactWatch, DeviceTimes},
};
use super::{
    DeviceQuery, DeviceSummary, MAX_PAGE_SIZE,
    database::{HubConnection, HubDatabase, params, to_json, to_msgpack},
    devices::{DeviceRegistry, unknown_device},
    names,
    pipelines::{CatalogCache, invalidate},
};
use crate::selector::DeviceSelector;

/// Each upload carries the assignments and the reports of a device.
pub(super) const MAX_SETS: usize = 100;

/// Stores the sets for devices, and drives their rollouts.
pub struct SetPublisher {
    pub(super) database: Arc<HubDatabase>,
    pub(super) catalog: Arc<CatalogCache>,
    pub(super) devices: Arc<DeviceRegistry>,
    pub(super) clock: HostClock,
    /// Wakes the controller.
    pub(super) changed: Notify,
}

impl SetPublisher {
    /// Returns the stable version of a set with its content, if it has one.
    pub async fn stable(&self, name: &str) -> Result<Option<(AssignedVersion, Value)>> {
        let mut connection = self.database.read().await?;
        let rollout = load(&mut connection, name).await?;
        let Some(stable) = rollout.as_ref().and_then(DeviceRollout::stable) else { return Ok(None) };
        Ok(Some((stable.clone(), content_of(&mut connection, name, &stable.version).await?)))
    }

    /// Refuses a selector that chooses no device, or names an unknown one.
    pub async fn check_selector(&self, selector: &DeviceSelector) -> Result<()> {
        let fleet = self.fleet().await?;
        let is_known = |name: &Text| fleet.binary_search_by(|device| device.name.cmp(name)).is_ok();
        if let Some(unknown) = selector.names.iter().flatten().find(|name| !is_known(name)) {
            return Err(unknown_device(unknown));
        }
        if fleet.iter().any(|device| selector.matches(&device.name, &device.labels)) {
            return Ok(());
        }
        Err(conflict(
            "rollout.no_hosts",
            format!("none of the hub's {} devices matches `devices`", fleet.len()),
        )
        .with_hint("compare the labels with `kailash hub devices`"))
    }

    /// Starts the rollout of `candidate`, whose `content` was derived from the stable version `base`.
    pub async fn start(
        &self,
        name: &str,
        candidate: AssignedVersion,
        content: &Value,
        options: RolloutOptions,
        base: Option<&AssignedVersion>,
    ) -> Result<()> {
        let mut transaction = self.database.write().await?;
        let last = load(&mut transaction, name).await?;
        if last.as_ref().and_then(DeviceRollout::stable) != base {
            let message = format!("another rollout of `{name}` has just ended");
            return Err(conflict("rollout.in_progress", message).with_hint("repeat the request"));
        }
        if last.is_none()
            && transaction.fetch("SELECT name FROM hub_sets", Vec::new()).await?.len() >= MAX_SETS
        {
            return Err(Error::invalid(
                "hub.input",
                format!("the hub already has {MAX_SETS} sets for devices"),
            )
            .with_fixed_limit("remove those that are no longer needed"));
        }
        let rollout = DeviceRollout::after(last, candidate, options, self.clock.wall())?;
        let previous = rollout.previous.as_ref().map_or("", |previous| &previous.version);
        transaction
            .execute("DELETE FROM hub_releases WHERE name = ? AND version <> ?", params![name, previous])
            .await?;
        let sql = "INSERT INTO hub_releases (name, version, content) VALUES (?, ?, ?) ON CONFLICT DO NOTHING";
        transaction.execute(sql, params![name, &rollout.candidate.version, to_msgpack(content)?]).await?;
        self.save(transaction, name, &rollout).await
    }

    /// Applies `change` to the rollout of a set.
    pub async fn steer(
        &self,
        name: &str,
        change: &(dyn Fn(&mut DeviceRollout, Timestamp) -> Result<()> + Sync),
    ) -> Result<()> {
        let mut transaction = self.database.write().await?;
        let mut rollout = load(&mut transaction, name).await?.ok_or_else(|| not_found(name))?;
        change(&mut rollout, self.clock.wall())?;
        self.save(transaction, name, &rollout).await
    }

    /// Refuses a `device` that has no part in the rollout of a set.
    pub async fn check_involved(&self, name: &str, device: &str) -> Result<()> {
        if self.snapshot(name).await?.devices.iter().any(|involved| involved.name == device) {
            return Ok(());
        }
        let message = format!("the set `{name}` has no device {}", names::quoted(device));
        Err(Error::missing("hub.device_unknown", message)
            .with_hint(format!("`kailash rollout status devices/{name}` lists its devices")))
    }

    /// Deletes a set. Each device removes it at its next sync.
    pub async fn remove(&self, name: &str) -> Result<()> {
        let mut transaction = self.database.write().await?;
        if transaction.execute("DELETE FROM hub_sets WHERE name = ?", params![name]).await? == 0 {
            return Err(not_found(name));
        }
        transaction.execute("DELETE FROM hub_releases WHERE name = ?", params![name]).await?;
        invalidate(&mut transaction).await?;
        transaction.commit().await
    }

    /// Returns the rollout of a set.
    pub async fn snapshot(&self, name: &str) -> Result<RolloutSnapshot> {
        let rollout = load(&mut self.database.read().await?, name).await?.ok_or_else(|| not_found(name))?;
        Ok(RolloutSnapshot::new(name.into(), rollout, &self.fleet().await?))
    }

    /// Returns the readable rollouts that `is_wanted` accepts.
    pub async fn snapshots(&self, is_wanted: fn(&DeviceRollout) -> bool) -> Result<Vec<RolloutSnapshot>> {
        let catalog = self.catalog.current().await?;
        let wanted: Vec<_> = catalog.rollouts().filter(|(_, rollout)| is_wanted(rollout)).collect();
        let fleet = if wanted.is_empty() { Vec::new() } else { self.fleet().await? };
        Ok(wanted
            .into_iter()
            .map(|(name, rollout)| RolloutSnapshot::new(name.clone(), rollout.clone(), &fleet))
            .collect())
    }

    /// Returns all devices, ordered by name.
    async fn fleet(&self) -> Result<Vec<DeviceSummary>> {
        let mut query = DeviceQuery { limit: Some(MAX_PAGE_SIZE), ..DeviceQuery::default() };
        let mut fleet = Vec::new();
        loop {
            let page = self.devices.devices(&query).await?;
            fleet.extend(page.devices);
            query.after = page.next;
            if query.after.is_none() {
                // PostgreSQL orders by its locale.
                fleet.sort_by(|left, right| left.name.cmp(&right.name));
                return Ok(fleet);
            }
        }
    }

    async fn save(&self, mut transaction: HubConnection, name: &str, rollout: &DeviceRollout) -> Result<()> {
        let sql = "INSERT INTO hub_sets (name, rollout) VALUES (?, ?) \
                   ON CONFLICT (name) DO UPDATE SET rollout = excluded.rollout";
        transaction.execute(sql, params![name, to_json(rollout)?]).await?;
        invalidate(&mut transaction).await?;
        transaction.commit().await?;
        self.changed.notify_one();
        Ok(())
    }
}

async fn load(connection: &mut HubConnection, name: &str) -> Result<Option<DeviceRollout>> {
    let row = connection.fetch_optional("SELECT rollout FROM hub_sets WHERE name = ?", params![name]).await?;
    row.map(|row| row.json("rollout")).transpose()
}

async fn content_of(connection: &mut HubConnection, name: &str, version: &Text) -> Result<Value> {
    let sql = "SELECT content FROM hub_releases WHERE name = ? AND version = ?";
    connection.fetch_one(sql, params![name, version]).await?.msgpack("content")
}

fn not_found(name: &str) -> Error {
    Error::missing("rollout.not_found", format!("there is no set {} for devices", names::quoted(name)))
        .with_hint("`kailash rollout status` lists the rollouts")
}
