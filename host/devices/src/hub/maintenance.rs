//! Looks after the database as a whole: retention, counts and backups.

use std::{sync::Arc, time::Duration};

use kailash_core::{Result, Text};
use kailash_host_base::clock::HostClock;
use kailash_runtime::task;
use tokio_util::sync::CancellationToken;

use super::{
    HubBackup, HubMetrics, HubSummary,
    contacts::ContactBuffer,
    database::{HubDatabase, params},
    devices::CLOCK_TOLERANCE,
    health::IS_SICK,
    replicas::ReplicaStore,
    retention::HistoryRetention,
    task_failed,
};

const INTERVAL: Duration = Duration::from_secs(60);

/// Counts and copies the database, and does its periodic work.
pub(super) struct DatabaseMaintenance {
    pub(super) database: Arc<HubDatabase>,
    pub(super) contacts: Arc<ContactBuffer>,
    pub(super) replicas: Arc<ReplicaStore>,
    pub(super) retention: HistoryRetention,
    pub(super) clock: HostClock,
    pub(super) metrics: Arc<HubMetrics>,
}

impl DatabaseMaintenance {
    pub(super) async fn summary(&self) -> Result<HubSummary> {
        let sql = format!(
            "SELECT COUNT(*) AS devices, COUNT(*) FILTER (WHERE is_revoked <> 0) AS revoked, \
                   COUNT(*) FILTER (WHERE is_revoked = 0 AND contact_ms <= ? AND online_until_ms > ? \
                   AND (key_expires_ms = 0 OR key_expires_ms > ?)) AS online, \
                   CAST(COALESCE(SUM(results), 0) AS BIGINT) AS results, \
                   CAST(COALESCE(SUM(conflicts), 0) AS BIGINT) AS conflicts, \
                   COUNT(*) FILTER (WHERE {IS_SICK}) AS sick, (SELECT COUNT(*) FROM hub_pipelines) AS pipelines \
                   FROM hub_devices LEFT JOIN hub_health ON device = id"
        );
        self.contacts.flush().await;
        let now = self.clock.wall();
        let row = self
            .database
            .read()
            .await?
            .fetch_one(&sql, params![now.after(CLOCK_TOLERANCE), now, now, now])
            .await?;
        let metrics = &self.metrics;
        metrics.devices.set(row.integer("devices")?);
        metrics.devices_online.set(row.integer("online")?);
        metrics.stored_results.set(row.integer("results")?);
        metrics.conflicts.set(row.integer("conflicts")?);
        Ok(HubSummary {
            database: self.database.name().into(),
            devices: row.number("devices")?,
            online: row.number("online")?,
            sick: row.number("sick")?,
            revoked: row.number("revoked")?,
            results: row.number("results")?,
            conflicts: row.number("conflicts")?,
            pipelines: row.number("pipelines")?,
        })
    }

    pub(super) async fn silent_devices(&self, duration: Duration, limit: usize) -> Result<Vec<Text>> {
        // A device whose last contact lies far ahead has not synced since the hub's clock was set back.
        let sql = "SELECT name FROM hub_devices WHERE is_revoked = 0 AND contact_ms > 0 \
                   AND contact_ms NOT BETWEEN ? AND ? ORDER BY name LIMIT ?";
        self.contacts.flush().await;
        let now = self.clock.wall().unix_millis();
        let since = now.saturating_sub(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX));
        let until = self.clock.wall().after(duration.max(CLOCK_TOLERANCE));
        let rows = self.database.read().await?.fetch(sql, params![since, until, limit]).await?;
        rows.iter().map(|row| row.text("name")).collect()
    }

    pub(super) async fn backup(&self) -> Result<HubBackup> {
        self.contacts.flush().await;
        // A cancelled caller would release the lock of the file while SQLite still writes to it.
        let database = Arc::clone(&self.database);
        let now = self.clock.wall();
        let task = task::spawn(async move { database.backup(now).await });
        task.await.map_err(|error| task_failed(&error))?
    }

    /// Enforces the retention, frees idle replicas and updates the gauges, at intervals.
    pub(super) async fn maintain_until(self: Arc<Self>, stop: CancellationToken) -> Result<()> {
        let maintain = async {
            loop {
                self.replicas.cache.evict_idle(INTERVAL);
                let counted = self.summary().await.map(drop);
                // The database has logged the cause.
                if let Err(error) = counted.and(self.retention.enforce_retention().await) {
                    tracing::debug!(
                        target: "kailash::host::hub::maintenance",
                        %error,
                        "cannot maintain the hub's database"
                    );
                }
                tokio::time::sleep(INTERVAL).await;
            }
        };
        stop.run_until_cancelled(maintain).await;
        Ok(())
    }
}
