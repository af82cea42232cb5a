//! The methods of [`Hub`] that answer devices.

use std::sync::Arc;

use kailash_core::{Result, Text, Value, artifact::ArtifactStore};

use super::{DeviceIdentity, FlowmasonResult, Hub};
use crate::uplink::{
    ArtifactChunk, ChunkRequest, DeviceCredentials, ReleaseReply, ReleaseRequest, SyncReply, SyncRequest,
    Upload, UploadReply,
};

impl Hub {
    /// Exchanges a one-time code for a key, which replaces the device's earlier key.
    ///
    /// # Errors
    /// Kind `Denied`, code `hub.code`, if the code is unknown, used or expired.
    pub async fn enrol(&self, code: &str) -> Result<DeviceCredentials> {
        self.0.enrolment.enrol(code).await
    }

    /// Returns the device that has `key`.
    ///
    /// # Errors
    /// Kind `Denied`, code `hub.key_wrong`, `hub.key_revoked` or `hub.key_expired`.
    pub async fn authenticate(&self, key: &str) -> Result<DeviceIdentity> {
        self.0.access.authenticate(key).await
    }

    /// Notes that `device` is online. The other requests of a device do this themselves.
    pub fn note_contact(&self, device: &DeviceIdentity) {
        self.0.contacts.note_contact(device);
    }

    /// Stores the records of `upload` if they continue what the hub has, and notes the contact.
    ///
    /// # Errors
    /// As [`Hub::authenticate`]. After a storage error, the records may or may not be stored; a repeat is safe.
    pub async fn upload(&self, device: &DeviceIdentity, upload: Upload) -> Result<UploadReply> {
        self.0.gateway.upload(device, upload).await
    }

    /// Stores the changes of `device`, and answers with the hub's, including the pipelines that are assigned to it.
    ///
    /// The hub ignores a batch that answers a pull from before its last change. The pull in the reply asks for it again.
    ///
    /// # Errors
    /// As [`Hub::authenticate`]; kind `Invalid`, code `sync.damaged`; kind `Limit`, code `hub.entries`.
    pub async fn sync(&self, device: &DeviceIdentity, request: SyncRequest) -> Result<SyncReply> {
        self.0.sync.sync(device, request).await
    }

    /// Returns a version of a set that is assigned to `device`.
    #[doc(hidden)]
    pub async fn assigned_release(
        &self,
        device: &DeviceIdentity,
        request: ReleaseRequest,
    ) -> Result<ReleaseReply> {
        self.0.set_gateway.release(device, request).await
    }

    /// Returns a part of an artifact in `store` that such a version needs.
    #[doc(hidden)]
    pub async fn assigned_chunk(
        &self,
        device: &DeviceIdentity,
        request: ChunkRequest,
        store: Arc<dyn ArtifactStore>,
    ) -> Result<ArtifactChunk> {
        self.0.set_gateway.chunk(device, request, store).await
    }

    /// Stores a result durably. Returns `false` if the device has sent one with its id before.
    ///
    /// # Errors
    /// As [`Hub::authenticate`]; kind `Invalid`, code `hub.record`, if it is too large or has no id.
    pub async fn store_flowmason_result(
        &self,
        device: &DeviceIdentity,
        result: FlowmasonResult,
    ) -> Result<bool> {
        self.0.gateway.store_flowmason_result(device, result).await
    }

    /// Returns the names of the published pipelines that are assigned to `device`. Workflow documents are left out,
    /// because FlowMason would report a run of one as completed without doing anything.
    ///
    /// # Errors
    /// As [`Hub::authenticate`].
    pub async fn flowmason_pipelines(&self, device: &DeviceIdentity) -> Result<Vec<Text>> {
        self.0.gateway.flowmason_pipelines(device).await
    }

    /// Returns the document of one of the [`flowmason_pipelines`](Hub::flowmason_pipelines).
    ///
    /// # Errors
    /// As [`Hub::authenticate`]; kind `Missing`, code `hub.pipeline_unknown`.
    pub async fn flowmason_pipeline(&self, device: &DeviceIdentity, name: &str) -> Result<Value> {
        self.0.gateway.flowmason_pipeline(device, name).await
    }
}
