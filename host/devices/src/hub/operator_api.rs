//! The methods of [`Hub`] for operators: devices, their history and entries, the database, and pipelines.

use kailash_core::{Result, Text, Value};
use kailash_edge::{
    data::{DataPage, KeyRange},
    sync::{Conflict, Entry, Resolution},
};
use kailash_host_runs::runs::{SubmitError, Submitter};

use super::{
    CodeRequest, DevicePage, DeviceQuery, DeviceSummary, DeviceUpdate, DraftError, EnrolmentCode, EventPage,
    EventQuery, Hub, HubBackup, HubSummary, NewDevice, PipelineAssignment, PipelineDetails, PipelineDraft,
    PipelineSummary, PipelineVersion, ResultPage, ResultQuery, TestReport, TestRequest,
};
use crate::uplink::DeviceCredentials;

/// The route in the audit log of the tests that a program starts.
const ROUTE: &str = "hub test";

impl Hub {
    /// Adds a device, and returns its key. The hub stores only a hash of it.
    ///
    /// # Errors
    /// Kind `Invalid` for a name, label, position or lifetime; kind `Conflict`, code `hub.device_exists`.
    pub async fn add_device(&self, device: NewDevice) -> Result<DeviceCredentials> {
        self.0.enrolment.add_device(device).await
    }

    /// Returns a one-time code with which a device can enrol, and adds the device if it is new. The code replaces an
    /// earlier one. The key of an existing device stays valid until the code is used.
    ///
    /// # Errors
    /// Kind `Invalid` for a name, label, position or lifetime.
    pub async fn create_code(&self, request: CodeRequest) -> Result<EnrolmentCode> {
        self.0.enrolment.create_code(request).await
    }

    /// Returns a page of the devices.
    ///
    /// # Errors
    /// Kind `Invalid` for a label or the limit.
    pub async fn devices(&self, query: &DeviceQuery) -> Result<DevicePage> {
        self.0.devices.devices(query).await
    }

    /// Returns the device `name`.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`.
    pub async fn device(&self, name: &str) -> Result<DeviceSummary> {
        self.0.devices.device(name).await
    }

    /// Changes the labels of a device, its position or the expiry of its key.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`; kind `Invalid` for a label, position or lifetime.
    pub async fn update_device(&self, name: &str, update: DeviceUpdate) -> Result<DeviceSummary> {
        self.0.devices.update_device(name, update).await
    }

    /// Removes a device with its key, results, events and entries. They disappear at once, and their space is freed in
    /// the background. Assignments that name the device apply to a later one of the same name.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`.
    pub async fn remove_device(&self, name: &str) -> Result<()> {
        self.0.devices.remove_device(name).await
    }

    /// Revokes the key of a device and its unused code. Its results stay, and a new code enrols it again.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`.
    pub async fn revoke(&self, name: &str) -> Result<DeviceSummary> {
        self.0.devices.revoke(name).await
    }

    /// Returns a page of the results of one device, or of all.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`; kind `Invalid` for the limit.
    pub async fn results(&self, query: &ResultQuery) -> Result<ResultPage> {
        self.0.history.results(query).await
    }

    /// Returns a page of the alerts, logs and samples of `device`.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`; kind `Invalid` for the limit.
    pub async fn events(&self, device: &str, query: &EventQuery) -> Result<EventPage> {
        self.0.history.events(device, query).await
    }

    /// Returns the counts of devices, results and pipelines.
    ///
    /// # Errors
    /// A storage error.
    pub async fn summary(&self) -> Result<HubSummary> {
        self.0.maintenance.summary().await
    }

    /// Returns up to `limit` devices that have had contact, but none for `duration`. Revoked ones are left out.
    #[doc(hidden)]
    pub async fn silent_devices(&self, duration: std::time::Duration, limit: usize) -> Result<Vec<Text>> {
        self.0.maintenance.silent_devices(duration, limit).await
    }

    /// Copies the SQLite database to a new file while the hub keeps working. To restore it, stop the host and replace
    /// the files `hub/hub.db*` with it, as `hub/hub.db`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `hub.backup`, with PostgreSQL.
    pub async fn backup(&self) -> Result<HubBackup> {
        self.0.maintenance.backup().await
    }

    /// Deletes the results and events that are older than `devices.keep_days`, and the results of removed devices.
    /// The hub does this every minute. Cancel-safe.
    ///
    /// # Errors
    /// A storage error.
    pub async fn enforce_retention(&self) -> Result<()> {
        self.0.maintenance.retention.enforce_retention().await
    }

    /// Returns up to `limit` entries of `device` whose keys start with `prefix` and come after `after`, in order.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`; kind `Invalid` for a limit above 10,000.
    pub async fn entries(&self, device: &str, prefix: &str, after: &str, limit: usize) -> Result<Vec<Entry>> {
        self.0.replicas.entries(device, prefix, after, limit).await
    }

    /// Like [`Hub::entries`], but bounded by the memory of the values.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`.
    pub async fn entry_page(&self, device: &str, range: &KeyRange) -> Result<DataPage<Entry>> {
        self.0.replicas.entry_page(device, range).await
    }

    /// Writes the entry `settings/NAME` or `state/NAME` of `device`.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`; kind `Invalid`, code `hub.entry_key`; kind `Limit` for the value.
    pub async fn set_entry(&self, device: &str, key: &str, value: Value) -> Result<Entry> {
        self.0.replicas.set_entry(device, key, value).await
    }

    /// Deletes the entry `settings/NAME` or `state/NAME` of `device`.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown` or `sync.missing`; kind `Invalid`, code `hub.entry_key`.
    pub async fn delete_entry(&self, device: &str, key: &str) -> Result<()> {
        self.0.replicas.delete_entry(device, key).await
    }

    /// Returns the entries that the hub and `device` have changed concurrently, in the order of their keys.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`.
    pub async fn conflicts(&self, device: &str) -> Result<Vec<Conflict>> {
        self.0.replicas.conflicts(device).await
    }

    /// Like [`Hub::conflicts`], but bounded by the memory of the values.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown`.
    pub async fn conflict_page(&self, device: &str, range: &KeyRange) -> Result<DataPage<Conflict>> {
        self.0.replicas.conflict_page(device, range).await
    }

    /// Settles the conflict of any entry of `device`, and returns the entry unless it is deleted. With the id of the
    /// `conflict`, a version that has arrived since it was read cannot be lost unseen.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.device_unknown` or `sync.no_conflict`; kind `Conflict`, code `sync.conflict_changed`;
    /// kind `Invalid`, code `sync.version`.
    pub async fn resolve(
        &self,
        device: &str,
        key: &str,
        resolution: Resolution,
        conflict: Option<Text>,
    ) -> Result<Option<Entry>> {
        self.0.replicas.resolve(device, key, resolution, conflict).await
    }

    /// Validates `draft`, and adds it as the next version of the pipeline `name`. If it equals the latest version, that
    /// one is returned, so a request can be repeated.
    ///
    /// # Errors
    /// Every problem of the document; kind `Conflict`, code `hub.base_version`, if another version was added since the
    /// draft's base; kind `Invalid` for the name or the size; kind `Limit`, code `hub.pipelines`.
    pub async fn put_pipeline(
        &self,
        name: &str,
        draft: PipelineDraft,
    ) -> Result<PipelineVersion, DraftError> {
        self.0.versions.put_pipeline(name, draft).await
    }

    /// Returns all pipelines that can be read, in the order of their names.
    ///
    /// # Errors
    /// A storage error.
    pub async fn pipelines(&self) -> Result<Vec<PipelineSummary>> {
        Ok(self.list_pipelines().await?.into_iter().filter_map(|(_, pipeline)| pipeline.ok()).collect())
    }

    /// Returns the name of each pipeline, with its summary or the reason why it cannot be read.
    ///
    /// # Errors
    /// A storage error.
    #[doc(hidden)]
    pub async fn list_pipelines(&self) -> Result<Vec<(Text, Result<PipelineSummary>)>> {
        self.0.versions.pipelines().await
    }

    /// Returns the pipeline `name` with the content of `version`, by default the latest.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.pipeline_unknown` or `hub.version_unknown`.
    pub async fn pipeline(&self, name: &str, version: Option<u32>) -> Result<PipelineDetails> {
        self.0.versions.pipeline(name, version).await
    }

    /// Removes a pipeline with all its versions. Devices delete it at their next sync; its results stay.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.pipeline_unknown`.
    pub async fn remove_pipeline(&self, name: &str) -> Result<()> {
        self.0.versions.remove_pipeline(name).await
    }

    /// Runs a version of the pipeline `name` on this host, with all its side effects, and records how it ended. A run
    /// that the host suspends is cancelled, and does not pass.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.pipeline_unknown`, `hub.version_unknown` or `hub.device_unknown`; the reasons why a run
    /// does not start. A run that fails is no error.
    pub async fn test_pipeline(&self, name: &str, request: TestRequest) -> Result<TestReport, SubmitError> {
        self.0.tester.run(name, request, Submitter::internal(ROUTE)).await
    }

    /// Like [`Hub::test_pipeline`], on behalf of `submitter`.
    #[doc(hidden)]
    pub async fn test_pipeline_as(
        &self,
        name: &str,
        request: TestRequest,
        submitter: Submitter,
    ) -> Result<TestReport, SubmitError> {
        self.0.tester.run(name, request, submitter).await
    }

    /// Publishes `version` of a pipeline, by default the latest. Its devices get it at their next sync.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.pipeline_unknown` or `hub.version_unknown`; kind `Conflict`, code `hub.untested`.
    pub async fn publish(&self, name: &str, version: Option<u32>) -> Result<PipelineSummary> {
        self.0.publisher.publish(name, version).await
    }

    /// Publishes the version that was published before the present one. Repeating it goes back further.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.pipeline_unknown`; kind `Conflict`, code `hub.rollback`, if there is none.
    pub async fn rollback(&self, name: &str) -> Result<PipelineSummary> {
        self.0.publisher.rollback(name).await
    }

    /// Replaces the assignment of a pipeline. Devices that it no longer includes delete the pipeline at their next sync.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.pipeline_unknown` or `hub.device_unknown`; kind `Invalid` for the assignment.
    pub async fn assign(&self, name: &str, assignment: PipelineAssignment) -> Result<PipelineSummary> {
        self.0.publisher.assign(name, assignment).await
    }
}
