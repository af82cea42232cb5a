//! Adds the health of the flows to uploads. While it stays the same, an upload has only its digest.

use std::{
    sync::{Arc, Mutex, OnceLock, Weak},
    time::Duration,
};

use kailash_core::{Result, locks::MutexExt};

use super::Device;
use crate::uplink::{self, FlowReport, FlowReports, Upload, UploadReply};

/// A flow that has just started looks healthy, until its nodes have had this long to try their peers.
pub const SETTLING_TIME: Duration = Duration::from_secs(10);

/// Knows the flows of a device. It is asked at each upload, so it needs no timer of its own.
pub trait FlowHealthSource: Send + Sync {
    /// Returns the health of each flow, or `None` while that would mislead. Blocks.
    fn flow_reports(&self) -> Option<Vec<FlowReport>>;
}

#[derive(Default)]
pub(super) struct HealthReporter {
    /// It is weak, because the source holds the sets, which hold the device.
    source: OnceLock<Weak<dyn FlowHealthSource>>,
    /// The digest of the reports that the hub has.
    delivered: Mutex<Option<u32>>,
}

impl HealthReporter {
    /// Blocks.
    pub(super) fn add_to(&self, upload: &mut Upload) -> Result<()> {
        let Some(source) = self.source.get().and_then(Weak::upgrade) else { return Ok(()) };
        let Some(flows) = source.flow_reports() else { return Ok(()) };
        let reports = FlowReports { flows, omitted: 0 }.bounded();

        let hash = blake3::hash(&uplink::encode(&reports)?);
        upload.health = hash.as_bytes().first_chunk().copied().map(u32::from_le_bytes);
        if upload.health != *self.delivered.locked() {
            upload.flows = Some(reports);
        }
        Ok(())
    }

    pub(super) fn note_reply(&self, upload: &Upload, reply: &UploadReply) {
        *self.delivered.locked() = if reply.wants_flows { None } else { upload.health };
    }
}

impl Device {
    /// Reports the flows of `source` from now on, as long as it exists.
    #[doc(hidden)]
    pub fn report_flows(&self, source: &Arc<dyn FlowHealthSource>) {
        self.0.sync.uploader.health.source.get_or_init(|| Arc::downgrade(source));
    }

    /// Brings the next automatic sync forward.
    #[doc(hidden)]
    pub fn sync_soon(&self) {
        self.0.sync.uploader.sets.progress.notify_one();
    }
}
