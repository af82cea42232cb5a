//! Deletes expired results, events and requests, and the results of removed devices.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::Result;
use kailash_host_base::clock::HostClock;

use super::{
    database::{HubDatabase, params},
    enrolment::DAY,
    requests,
};

/// The most rows that one transaction deletes, so that uploads wait only briefly.
const STEP_ROWS: usize = 2048;

const RESULTS: &str = "hub_results";
const EVENTS: &str = "hub_events";

/// Enforces `devices.keep_days`.
pub(super) struct HistoryRetention {
    pub(super) database: Arc<HubDatabase>,
    pub(super) clock: HostClock,
    pub(super) keep_days: u32,
}

impl HistoryRetention {
    pub(super) async fn enforce_retention(&self) -> Result<()> {
        requests::delete_ended(&self.database, self.clock.wall()).await?;
        if self.keep_days > 0 {
            for table in [RESULTS, EVENTS] {
                while self.delete_expired(table).await? {}
            }
        }
        let sql = "SELECT id FROM hub_removed_devices";
        let removed = self.database.read().await?.fetch(sql, Vec::new()).await?;
        for row in removed {
            let device = row.integer("id")?;
            while self.delete_results_of(device).await? {}
        }
        Ok(())
    }

    /// Deletes the expired ones among the oldest rows of `table`. Returns whether there were any.
    async fn delete_expired(&self, table: &'static str) -> Result<bool> {
        let cutoff = self.clock.retention(DAY * self.keep_days);
        // Rows from a time when the clock was ahead must not hide those behind them.
        let sql = format!("SELECT seq, received_ms FROM {table} WHERE received_ms <= ? ORDER BY seq LIMIT ?");
        let oldest = self.database.read().await?.fetch(&sql, params![self.clock.wall(), STEP_ROWS]).await?;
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
        let mut transaction = self.database.write().await?;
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
        let mut transaction = self.database.write().await?;
        let deleted = transaction.execute(sql, params![device, STEP_ROWS]).await?;
        if deleted == 0 {
            transaction.execute("DELETE FROM hub_removed_devices WHERE id = ?", params![device]).await?;
        }
        transaction.commit().await?;
        Ok(deleted > 0)
    }
}
