//! Serves FlowMason's devices, which send one result in each request and fetch pipelines by name.

use kailash_core::{Error, MAX_DEPTH, Result, RunStatus, Text, Value};

use super::{
    DeviceIdentity, FlowmasonResult,
    access::DeviceState,
    database::to_msgpack,
    ingest::{IngestBatch, ResultRow},
    pipelines::{PipelineRelease, ReleasedContent, unknown_pipeline},
    upload::{DeviceGateway, check_size},
};

const MAX_ID_BYTES: usize = 200;

impl DeviceGateway {
    pub(super) async fn store_flowmason_result(
        &self,
        device: &DeviceIdentity,
        result: FlowmasonResult,
    ) -> Result<bool> {
        let state = self.greet_flowmason(device).await?;
        self.metrics.uploads.inc();
        let record = encode(&result, self.max_record_bytes).inspect_err(|_| {
            self.metrics.rejected_records.inc();
        })?;
        // The ids of the uplink have 16 bytes, and this one may be any text.
        let mut id = [0; 16];
        blake3::Hasher::new().update(result.id.as_bytes()).finalize_xof().fill(&mut id);
        let mut batch = IngestBatch::new(state.id, self.clock.wall(), None);
        batch.results.push(ResultRow {
            id,
            pipeline: result.pipeline_name,
            // FlowMason stores no other runs.
            status: RunStatus::Completed,
            is_flowmason: true,
            record,
        });
        Ok(self.ingest.store(batch).await?.new_results > 0)
    }

    pub(super) async fn flowmason_pipelines(&self, device: &DeviceIdentity) -> Result<Vec<Text>> {
        Ok(self.flowmason_releases(device).await?.iter().map(|release| release.name().clone()).collect())
    }

    pub(super) async fn flowmason_pipeline(&self, device: &DeviceIdentity, name: &str) -> Result<Value> {
        let releases = self.flowmason_releases(device).await?;
        let release = releases.iter().find(|release| release.name() == name);
        match self.catalog.released_content(release.ok_or_else(|| unknown_pipeline(name))?).await? {
            ReleasedContent::Intact(content) => Ok(content.document),
            ReleasedContent::Removed => Err(unknown_pipeline(name)),
            ReleasedContent::Unreadable(error) => Err(error),
        }
    }

    async fn flowmason_releases(&self, device: &DeviceIdentity) -> Result<Vec<PipelineRelease>> {
        let state = self.greet_flowmason(device).await?;
        let catalog = self.catalog.at(state.catalog_token).await?;
        Ok(catalog
            .assigned(&state.name, &state.labels)
            .filter(|release| release.has_stages)
            .cloned()
            .collect())
    }

    /// Checks the key, and notes the contact.
    async fn greet_flowmason(&self, device: &DeviceIdentity) -> Result<DeviceState> {
        let state = self.access.state_of(device).await?;
        self.contacts.note_contact(device);
        Ok(state)
    }
}

fn encode(result: &FlowmasonResult, max_bytes: usize) -> Result<Vec<u8>> {
    if !(1..=MAX_ID_BYTES).contains(&result.id.len()) {
        let message =
            format!("the id of a result must have 1 to {MAX_ID_BYTES} bytes, not {}", result.id.len());
        return Err(Error::invalid("hub.record", message).at("id"));
    }
    if result.output.is_deeper(MAX_DEPTH) || result.metadata.is_deeper(MAX_DEPTH) {
        return Err(Error::invalid(
            "hub.record",
            format!("the result has more than {MAX_DEPTH} levels (a fixed limit)"),
        ));
    }
    let record = to_msgpack(result)?;
    check_size(record.len(), max_bytes)?;
    Ok(record)
}
