//! Stores the alerts, logs and samples of devices, and keeps only the newest of each kind.

use std::collections::BTreeMap;

use kailash_core::{Result, RunId, exec::Timestamp};

use super::database::{HubConnection, params};
use crate::uplink::RecordKind;

/// How many events of each kind a device keeps.
pub(super) const KEPT_EVENTS: usize = 1000;

/// A device's events are trimmed after this many new ones, and up to twice as many, depending on its id. Devices that
/// report in step are then not all trimmed in the same minute.
const TRIM_AFTER: i64 = 100;

/// An event to store.
#[derive(Clone)]
pub(super) struct EventRow {
    pub(super) device: i64,
    pub(super) id: RunId,
    pub(super) received_at: Timestamp,
    pub(super) kind: RecordKind,
    /// The encoded [`DeviceRecord`](crate::uplink::DeviceRecord).
    pub(super) record: Vec<u8>,
}

/// Stores the events that are new, unless their device was removed.
pub(super) async fn store(transaction: &mut HubConnection, events: Vec<EventRow>) -> Result<()> {
    let mut counts = BTreeMap::<i64, i64>::new();
    events.iter().for_each(|event| *counts.entry(event.device).or_default() += 1);
    let sql = "UPDATE hub_devices SET untrimmed_events = untrimmed_events + v.column2 FROM ({rows}) AS v \
               WHERE id = v.column1 RETURNING id, untrimmed_events";
    let counts = counts.into_iter().map(|(device, count)| params![device, count]).collect();
    let mut untrimmed = BTreeMap::new();
    for row in transaction.fetch_for(sql, counts).await? {
        untrimmed.insert(row.integer("id")?, row.integer("untrimmed_events")?);
    }
    let mut rows = Vec::with_capacity(events.len());
    for EventRow { device, id, received_at, kind, record } in events {
        if untrimmed.contains_key(&device) {
            rows.push(params![device, id.as_bytes().as_slice(), received_at, kind.as_str(), record]);
        }
    }
    let sql = "INSERT INTO hub_events (device, id, received_ms, kind, record) {rows} ON CONFLICT DO NOTHING";
    transaction.execute_for(sql, rows).await?;
    for (device, count) in untrimmed {
        if count >= TRIM_AFTER + device % TRIM_AFTER {
            trim(transaction, device).await?;
        }
    }
    Ok(())
}

async fn trim(transaction: &mut HubConnection, device: i64) -> Result<()> {
    let sql = "DELETE FROM hub_events WHERE device = ? AND kind = ? AND seq <= \
               (SELECT seq FROM hub_events WHERE device = ? AND kind = ? ORDER BY seq DESC LIMIT 1 OFFSET ?)";
    for kind in [RecordKind::Alert, RecordKind::Log, RecordKind::Sample].map(RecordKind::as_str) {
        transaction.execute(sql, params![device, kind, device, kind, KEPT_EVENTS]).await?;
    }
    transaction
        .execute("UPDATE hub_devices SET untrimmed_events = 0 WHERE id = ?", params![device])
        .await
        .map(drop)
}
