//! The link between the sets of a device and its hub: assignments, reports and downloads.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use futures_util::FutureExt;
use kailash_core::{
    Error, Result, Text,
    artifact::{ArtifactHash, ArtifactInfo, ArtifactPart},
    locks::MutexExt,
};
use kailash_runtime::task;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use super::{Device, blocking, client::HubClient};
use crate::uplink::{
    self, ArtifactChunk, ChunkRequest, MAX_CHUNK_BYTES, ReleaseReply, ReleaseRequest, SetAssignments,
    SetReport,
};

/// It arrives within the timeout of a request on the slowest link.
const FIRST_CHUNK_BYTES: u64 = 32 << 10;
/// Chunks grow while each takes less than this.
const FAST_CHUNK_TIME: Duration = Duration::from_secs(2);

/// What uploads carry to and from the sets of a device.
#[derive(Default)]
pub(super) struct SetMailbox {
    pub(super) reports: Mutex<Option<BTreeMap<Text, SetReport>>>,
    /// Asks for a sync, because a rollout may wait for the reports.
    pub(super) progress: Notify,
    assignments: watch::Sender<Option<SetAssignments>>,
}

impl SetMailbox {
    pub(super) fn assign(&self, assignments: Option<SetAssignments>) {
        if *self.assignments.borrow() != assignments {
            self.assignments.send_replace(assignments);
        }
    }
}

impl Device {
    /// Returns what the hub wants. That is `None` until a sync has succeeded.
    #[doc(hidden)]
    pub fn watch_assignments(&self) -> watch::Receiver<Option<SetAssignments>> {
        self.0.sync.uploader.sets.assignments.subscribe()
    }

    /// Changes the reports of the next uploads. A new phase is sent at once.
    #[doc(hidden)]
    pub fn report_sets(&self, change: impl FnOnce(&mut BTreeMap<Text, SetReport>)) {
        let mailbox = &self.0.sync.uploader.sets;
        let phases = |reports: &BTreeMap<Text, SetReport>| {
            Vec::from_iter(
                reports.values().map(|report| (report.version.clone(), report.attempt, report.phase)),
            )
        };
        let mut reports = mailbox.reports.locked();
        let reports = reports.get_or_insert_default();
        let before = phases(reports);
        change(reports);
        if before != phases(reports) {
            mailbox.progress.notify_one();
        }
    }

    /// Returns a client of its own, so that a long download delays no result.
    #[doc(hidden)]
    pub async fn set_downloader(&self) -> Result<SetDownloader> {
        blocking(&self.0.credentials, |credentials| {
            let (hub, key) = credentials.hub_and_key()?;
            Ok(SetDownloader { client: HubClient::new(&hub, credentials.ca_file.as_deref())?, key })
        })
        .await
    }
}

/// Fetches what a hub has assigned. Each method fails as [`Device::sync`] does.
pub struct SetDownloader {
    client: HubClient,
    key: String,
}

impl SetDownloader {
    /// Returns a version of a set, of which the device has the version `stable`.
    pub async fn release(&self, set: &Text, version: &Text, stable: Option<Text>) -> Result<ReleaseReply> {
        let request = uplink::encode(&ReleaseRequest { set: set.clone(), version: version.clone(), stable })?;
        self.client.exchange(uplink::RELEASE_PATH, &self.key, request).boxed().await
    }

    /// Returns the length and the unchecked signature of an artifact.
    pub async fn describe(&self, hash: ArtifactHash) -> Result<ArtifactInfo> {
        let mut info = self.chunk(ChunkRequest { hash, offset: 0, max_bytes: 0 }).await?.info;
        info.hash = hash;
        Ok(info)
    }

    /// Completes the `part` of an artifact, and passes each offset to `progress`. After an error, the part can resume.
    pub async fn download(
        &self,
        ArtifactInfo { hash, len, .. }: &ArtifactInfo,
        mut part: Box<dyn ArtifactPart>,
        progress: impl Fn(u64),
    ) -> Result<()> {
        let mut max_bytes = FIRST_CHUNK_BYTES;
        while part.offset() < *len {
            progress(part.offset());
            let started = Instant::now();
            let bytes =
                self.chunk(ChunkRequest { hash: *hash, offset: part.offset(), max_bytes }).await?.bytes;
            if bytes.is_empty() {
                let message = format!("the hub's copy of the artifact {hash} is truncated");
                return Err(Error::invalid("artifact.length", message).with_hint("apply the folder again"));
            }
            if started.elapsed() < FAST_CHUNK_TIME {
                max_bytes = MAX_CHUNK_BYTES.min(max_bytes * 2);
            }
            part = task::blocking(move || part.append(&bytes).map(|()| part)).await?;
        }
        task::blocking(move || part.finish().map(drop)).await
    }

    async fn chunk(&self, request: ChunkRequest) -> Result<ArtifactChunk> {
        self.client.exchange(uplink::CHUNK_PATH, &self.key, uplink::encode(&request)?).boxed().await
    }
}
