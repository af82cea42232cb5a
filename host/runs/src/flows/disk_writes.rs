//! Measures what the flows of a host write to its disk.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{Result, Text, locks::MutexExt};
use kailash_host_base::disk_wear::{DailyWrites, WearWarning};
use kailash_runtime::{DiskWrites, task};
use tokio_util::sync::CancellationToken;

use super::Flows;

const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// What the flows must have written since the last report for another one. An idle host thus writes none.
const FIRST_REPORT_BYTES: u64 = 256 << 10;
const NEXT_REPORT_BYTES: u64 = 16 << 20;

/// Returns what this host writes for each placed flow.
pub(super) type PlacedWrites = dyn Fn() -> BTreeMap<Text, DiskWrites> + Send + Sync;

impl Flows {
    /// Sets the source of the writes of placed flows, once.
    #[doc(hidden)]
    pub fn include_writes(&self, placed: impl Fn() -> BTreeMap<Text, DiskWrites> + Send + Sync + 'static) {
        self.0.placed_writes.get_or_init(|| Box::new(placed));
    }

    /// Returns what each flow writes a day to the disk of this host.
    #[doc(hidden)]
    #[must_use]
    pub fn daily_writes(&self) -> DailyWrites {
        self.daily(&self.disk_writes())
    }

    /// Returns a warning if `writes` wear out the disk within five years.
    #[doc(hidden)]
    #[must_use]
    pub fn wear_warning(&self, writes: &DailyWrites) -> Option<WearWarning> {
        self.0.wearing_disk.as_ref()?.warning(writes)
    }

    fn disk_writes(&self) -> BTreeMap<Text, DiskWrites> {
        let mut writes = self.0.placed_writes.get().map(|placed| placed()).unwrap_or_default();
        for (name, flow) in self.0.flows.locked().iter() {
            writes.insert(name.clone(), flow.disk_writes());
        }

        writes.retain(|_, written| written.daily_bytes > 0);
        writes
    }

    fn daily(&self, writes: &BTreeMap<Text, DiskWrites>) -> DailyWrites {
        let flows = self.0.flows.locked();
        let mut daily = DailyWrites::default();
        for (name, written) in writes {
            daily.flows.insert(name.clone(), written.daily_bytes);
            // A placed flow is not among those of the host.
            if flows.get(name).is_none_or(|flow| flow.is_divided()) {
                daily.divided.insert(name.clone());
            }
        }
        daily
    }

    /// Keeps the figures for `kailash doctor` up to date, until `stop`.
    pub(super) async fn report_disk_writes(self, stop: CancellationToken) -> Result<()> {
        let mut reported: Option<BTreeMap<Text, DiskWrites>> = None;
        while stop.run_until_cancelled(task::next_tick(REPORT_INTERVAL)).await.is_some() {
            let writes = self.disk_writes();
            let is_due = match &reported {
                None => total_bytes(&writes) >= FIRST_REPORT_BYTES,
                Some(last) => {
                    !last.keys().eq(writes.keys())
                        || total_bytes(&writes).abs_diff(total_bytes(last)) >= NEXT_REPORT_BYTES
                }
            };
            if !is_due {
                continue;
            }

            let report = self.daily(&writes);
            if reported.is_none()
                && let Some(WearWarning { message, repair }) = self.wear_warning(&report)
            {
                tracing::warn!(target: "kailash::host::flows", "{message}; {repair}");
            }
            let data = self.0.data.clone();
            // A disk that is full has its own reports.
            drop(task::blocking(move || report.save(&data)).await);
            reported = Some(writes);
        }
        Ok(())
    }
}

fn total_bytes(writes: &BTreeMap<Text, DiskWrites>) -> u64 {
    writes.values().map(|written| written.bytes).sum()
}
