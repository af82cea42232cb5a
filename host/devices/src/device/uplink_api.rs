//! The methods of [`Device`] that concern its hub: the sync, its state, dead letters and shared entries.

use std::sync::Arc;

use kailash_core::{Error, Result, Text, Value, locks::MutexExt, node::LocalDevice};
use kailash_edge::sync::{Change, Conflict, Entry, Resolution, Write};

use super::{DeadLetter, Device, DeviceStatus, SyncReport, SyncState, entries};
use crate::uplink::{SETTINGS_PREFIX, STATE_PREFIX, readable_conflicts};

impl Device {
    /// Returns whether a hub is configured or the device was enrolled at one.
    #[must_use]
    pub fn has_hub(&self) -> bool {
        self.0.credentials.has_hub()
    }

    /// Returns a function that reads the present identity of the device. It does not keep the device open.
    #[doc(hidden)]
    pub fn identity_reader(&self) -> impl Fn() -> Option<LocalDevice> + Send + Sync + use<> {
        let credentials = Arc::clone(&self.0.credentials);
        move || credentials.identity().map(LocalDevice)
    }

    /// Sends the outbox to the hub, and syncs the pipelines, settings and state. After an error or a crash, the next
    /// sync continues with the batch that was not acknowledged. Cancel-safe.
    ///
    /// # Errors
    /// Code `device.no_hub`; `hub.unreachable` or `hub.busy`; `hub.denied` for a wrong, revoked or expired key;
    /// `hub.refused`; a storage failure.
    pub async fn sync(&self) -> Result<SyncReport> {
        self.0.sync.sync().await
    }

    /// Returns whether the hub answers.
    pub async fn check_connectivity(&self) -> bool {
        self.0.sync.check_connectivity().await
    }

    /// Returns a receiver that gets each change of the uplink. Only its status, connection and error are set.
    #[doc(hidden)]
    pub fn watch_uplink(&self) -> tokio::sync::watch::Receiver<SyncState> {
        self.0.sync.state.subscribe()
    }

    /// Returns the code of the last error, if every sync has failed for at least `duration`.
    #[doc(hidden)]
    pub fn sync_failing_for(&self, duration: std::time::Duration) -> Option<Text> {
        let (since, code) = self.0.sync.outage.locked().clone()?;
        (since.elapsed() >= duration).then_some(code)
    }

    /// Returns the state. It reads a few records, and never waits for the hub.
    #[must_use]
    pub fn status(&self) -> DeviceStatus {
        let log = &self.0.log;
        let cursor = self.0.log.cursor();
        let sync = self.0.credentials.hub_address().map(|(hub, device)| SyncState {
            hub: hub.as_str().to_owned(),
            device,
            last_sync: cursor.synced_at,
            ..self.0.sync.state.borrow().clone()
        });
        DeviceStatus {
            cached_pipelines: self.0.pipelines.len(),
            stored_results: log.results_from(0),
            pending_results: log.results_from(cursor.delivered.next),
            oldest_pending: log.time_at(cursor.delivered.next.max(log.first())),
            dropped_results: cursor.dropped_results,
            dead_letters: self.0.dead_letters.len(),
            conflicts: self.0.entries.replica().size().conflicts,
            outbox_bytes: log.bytes(),
            outbox_max_bytes: log.max_bytes(),
            is_disk_full: self.0.retention.is_disk_full(),
            uptime_seconds: self.0.started.elapsed().as_secs_f64(),
            sync,
        }
    }

    /// Returns the records that the hub has rejected, oldest first. A damaged letter has the damage as its reason.
    ///
    /// # Errors
    /// The executor has shut down.
    pub async fn dead_letters(&self) -> Result<Vec<DeadLetter>> {
        self.0.dead_letters.list().await
    }

    /// Puts the dead letters back into the outbox, and returns their number. Damaged ones stay.
    ///
    /// # Errors
    /// A storage failure.
    pub async fn retry_dead_letters(&self) -> Result<usize> {
        // A sync could reject a record again before its file is removed.
        let _session = self.0.sync.session.lock().await;
        self.0.dead_letters.requeue(&self.0.log).await
    }

    /// Queues a line of the log for the hub, without blocking. Lines beyond a hundred an hour are dropped.
    pub fn forward_log(&self, line: Value) {
        self.0.events.forward_log(line);
    }

    /// Returns the entry `key`, such as `settings/limit` or `state/valve`.
    ///
    /// # Errors
    /// Code `sync.damaged`.
    pub fn shared(&self, key: &str) -> Result<Option<Entry>> {
        self.0.entries.get(key)
    }

    /// Returns the entries whose keys start with `prefix`, in order.
    ///
    /// # Errors
    /// None: an entry that cannot be read is logged and skipped.
    pub fn list_shared(&self, prefix: &str) -> Result<Vec<Entry>> {
        Ok(entries::list(&self.0.entries, prefix))
    }

    /// Sets or deletes the entry `settings/KEY` or `state/KEY`. The hub gets the change at the next sync.
    ///
    /// # Errors
    /// Kind `Invalid`, code `device.key`, for another key; kind `Limit`; a storage failure.
    pub async fn set_shared(&self, key: &str, value: Option<Value>) -> Result<()> {
        let name = [SETTINGS_PREFIX, STATE_PREFIX].into_iter().find_map(|prefix| key.strip_prefix(prefix));
        if name.is_none_or(str::is_empty) {
            let message = format!("a key is `{SETTINGS_PREFIX}` or `{STATE_PREFIX}` followed by a name");
            return Err(Error::invalid("device.key", message));
        }
        self.0.entries.write(Write::new(key, value.map_or(Change::Delete, Change::Put))).await?;
        if key.starts_with(SETTINGS_PREFIX) {
            self.0.pipelines.apply_entries().await?;
        }
        Ok(())
    }

    /// Returns the entries that the device and the hub have changed at the same time. The hub's version applies until
    /// the conflict is settled on either side.
    ///
    /// # Errors
    /// None: a conflict that cannot be read is logged and skipped.
    pub fn conflicts(&self) -> Result<Vec<Conflict>> {
        Ok(readable_conflicts(&self.0.entries.replica()))
    }

    /// Settles the conflict of `key`. With the `conflict`'s id, a version that has arrived since cannot be lost unseen.
    ///
    /// # Errors
    /// There is no such conflict or version; a storage failure.
    pub async fn resolve(&self, key: &str, with: Resolution, conflict: Option<Text>) -> Result<()> {
        self.0.entries.write(Write::new(key, Change::Resolve { with, conflict })).await?;
        self.0.pipelines.apply_entries().await.map(drop)
    }
}
