//! Looks after the database as a whole: retention, counts and backups.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::Result;
use kailash_runtime::task;
use tokio_util::sync::CancellationToken;

use super::{Hub, HubBackup, HubSummary, database::params, enrolment::DAY, task_failed};

const INTERVAL: Duration = Duration::from_secs(60);

/// The most rows that one transaction deletes, so that uploads wait only briefly.
const STEP_ROWS: usize = 2048;

const RESULTS: &str = "hub_results";
const EVENTS: &str = "hub_events";

impl Hub {
    /// Returns the counts of devices, results and pipelines.
    ///
    /// # Errors
    /// A storage error.
    pub async fn summary(&self) -> Result<HubSummary> {
        let sql = "SELECT COUNT(*) AS devices, COUNT(*) FILTER (WHERE is_revoked <> 0) AS revoked, \
                   COUNT(*) FILTER (WHERE is_revoked = 0 AND online_until_ms > ? \
                   AND (key_expires_ms = 0 OR key_expires_ms > ?)) AS online, \
                   CAST(COALESCE(SUM(results), 0) AS BIGINT) AS results, \
                   CAST(COALESCE(SUM(conflicts), 0) AS BIGINT) AS conflicts, \
                   (SELECT COUNT(*) FROM hub_pipelines) AS pipelines FROM hub_devices";
        self.show_contacts().await;
        let row = self.0.database.read().await?.fetch_one(sql, params![self.now(), self.now()]).await?;
        let metrics = &self.0.metrics;
        metrics.devices.set(row.integer("devices")?);
        metrics.devices_online.set(row.integer("online")?);
        metrics.stored_results.set(row.integer("results")?);
        metrics.conflicts.set(row.integer("conflicts")?);
        Ok(HubSummary {
            database: self.0.database.name().into(),
            devices: row.number("devices")?,
            online: row.number("online")?,
            revoked: row.number("revoked")?,
            results: row.number("results")?,
            conflicts: row.number("conflicts")?,
            pipelines: row.number("pipelines")?,
        })
    }

    /// Copies the SQLite database to a new file while the hub keeps working. To restore it, stop the host and replace
    /// the files `hub/hub.db*` with it, as `hub/hub.db`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `hub.backup`, with PostgreSQL.
    pub async fn backup(&self) -> Result<HubBackup> {
        self.show_contacts().await;
        // A cancelled caller would release the lock of the file while SQLite still writes to it.
        let hub = self.clone();
        let task = task::spawn(async move { hub.0.database.backup(hub.now()).await });
        task.await.map_err(|error| task_failed(&error))?
    }

    /// Deletes the results and events that are older than `devices.keep_days`, and the results of removed devices.
    /// The hub does this every minute. Cancel-safe.
    ///
    /// # Errors
    /// A storage error.
    pub async fn enforce_retention(&self) -> Result<()> {
        if self.0.settings.keep_days > 0 {
            for table in [RESULTS, EVENTS] {
                while self.delete_expired(table).await? {}
            }
        }
        let sql = "SELECT id FROM hub_removed_devices";
        let removed = self.0.database.read().await?.fetch(sql, Vec::new()).await?;
        for row in removed {
            let device = row.integer("id")?;
            while self.delete_results_of(device).await? {}
        }
        Ok(())
    }

    /// Enforces the retention, frees idle replicas and updates the gauges, at intervals.
    pub(super) async fn maintain_until(self, stop: CancellationToken) -> Result<()> {
        let maintain = async {
            loop {
                self.0.replicas.evict_idle(INTERVAL);
                let counted = self.summary().await.map(drop);
                // The database has logged the cause.
                if let Err(error) = counted.and(self.enforce_retention().await) {
                    tracing::debug!(%error, "cannot maintain the hub's database");
                }
                tokio::time::sleep(INTERVAL).await;
            }
        };
        stop.run_until_cancelled(maintain).await;
        Ok(())
    }

    /// Deletes the expired ones among the oldest rows of `table`. Returns whether there were any.
    async fn delete_expired(&self, table: &'static str) -> Result<bool> {
        let cutoff = self.0.clock.retention(DAY * self.0.settings.keep_days);
        // Rows from a time when the clock was ahead must not hide those behind them.
        let sql = format!("SELECT seq, received_ms FROM {table} WHERE received_ms <= ? ORDER BY seq LIMIT ?");
        let oldest = self.0.database.read().await?.fetch(&sql, params![self.now(), STEP_ROWS]).await?;
        let mut expired = Vec::new();
        for row in oldest {
            if cutoff.is_expired(row.time("received_ms")?) {
                expired.push(params![row.integer("seq")?]);
            }
        }
        if expired.is_empty() {
            return Ok(false);
        }
        let sql = format!("DELETE FROM {table} WHERE seq IN ({{rows}}) RETURNING device");
        let mut transaction = self.0.database.write().await?;
        let deleted = transaction.fetch_for(&sql, expired).await?;
        if table == RESULTS {
            let mut counts = BTreeMap::<i64, i64>::new();
            for row in deleted {
                *counts.entry(row.integer("device")?).or_default() += 1;
            }
            let sql = "UPDATE hub_devices SET results = results - v.column2 FROM ({rows}) AS v WHERE id = v.column1";
            let counts = counts.into_iter().map(|(device, count)| params![device, count]).collect();
            transaction.execute_for(sql, counts).await?;
        }
        transaction.commit().await?;
        Ok(true)
    }

    /// Deletes some results of a removed device. Returns whether there were any.
    async fn delete_results_of(&self, device: i64) -> Result<bool> {
        let sql =
            "DELETE FROM hub_results WHERE seq IN (SELECT seq FROM hub_results WHERE device = ? LIMIT ?)";
        let mut transaction = self.0.database.write().await?;
        let deleted = transaction.execute(sql, params![device, STEP_ROWS]).await?;
        if deleted == 0 {
            transaction.execute("DELETE FROM hub_removed_devices WHERE id = ?", params![device]).await?;
        }
        transaction.commit().await?;
        Ok(deleted > 0)
    }
}
