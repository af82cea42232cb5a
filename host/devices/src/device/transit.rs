//! Corrects the count of dropped results for a batch that reached the hub before its reply reached the device.

use kailash_core::Result;
use serde::{Deserialize, Serialize};

use super::result_log::ResultLog;
use crate::uplink::{LogPosition, Upload};

/// The records that were sent, and of which the device does not know whether the hub has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BatchInTransit {
    start: u64,
    end: LogPosition,
    results: u64,
}

impl ResultLog {
    /// Returns the index of the first record that the hub may lack. Blocks.
    pub(super) fn first_unconfirmed(&self) -> Result<u64> {
        let cursor = self.cursor();
        let received = cursor.received.map_or(Ok(None), |position| self.locate(position))?;
        Ok(cursor.delivered.next.max(received.unwrap_or(0)))
    }

    /// Notes that `upload` is about to be sent. The caller has held `deleting` since it read the records. Blocks.
    pub(super) fn begin_transit(&self, upload: &Upload) -> Result<()> {
        let start = self.first_unconfirmed()?;
        let end = upload.end();
        let results = self.results_between(start, end.next);
        if results > 0 {
            self.update_cursor(|cursor| cursor.in_transit = Some(BatchInTransit { start, end, results }));
        }
        Ok(())
    }

    /// Takes the batch in transit out of the count of dropped results, if it ends at `position`.
    pub(super) async fn end_transit(&self, position: LogPosition) {
        let Some(batch) = self.cursor().in_transit.filter(|batch| batch.end == position) else { return };
        let _deleting = self.deleting.lock().await;
        let deleted = batch.results.saturating_sub(self.results_between(batch.start, batch.end.next));
        self.update_cursor(|cursor| {
            cursor.dropped_results = cursor.dropped_results.saturating_sub(deleted);
            cursor.received = Some(position);
            cursor.in_transit = None;
        });
    }
}
