//! Ends the run of a pipeline with one record in the result log.

use std::{collections::HashSet, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, RunId, RunStatus, Size, Text, Value,
    exec::{Priority, Timestamp},
    value,
    workflow::Document,
};
use kailash_host_base::{
    config::{Config, JournalStorage},
    files::private_folder,
    unusable_files::UnusableFiles,
};
use kailash_host_runs::runs::{ResultStore, RunStorage, RunSummary};
use kailash_nodes_pipeline as pipeline;
use kailash_runtime::{EndRecorder, Results, RunEnd, RunEnding, task};

use super::{DeliveryState, FOLDER, StoredResult, result_key::ResultKey, result_log::ResultLog};
use crate::uplink::{DeviceRecord, MAX_RECORD_BYTES, RecordContent, ResultError, RunResult};

/// The key in a document's `metadata` that marks a pipeline of a device. A run's journal contains the document, so a
/// resumed run is recognized too.
const MARK: &str = "device_pipeline";

/// Longer error messages are cut, because they may quote a value of any size.
const MAX_MESSAGE_CHARS: usize = 4096;

/// Marks `document` as a pipeline in `version`, whose runs end in the result log.
pub fn mark(document: &mut Document, version: &Text) {
    let mut metadata = document.extra.get("metadata").and_then(Value::as_map).cloned().unwrap_or_default();
    metadata.insert(MARK, value!({"name": (document.name.clone()), "version": (version.clone())}));
    document.extra.insert("metadata", metadata);
}

/// Returns the version of a marked document. A copy under another name is an ordinary workflow.
pub(super) fn marked_version(document: &Document) -> Option<&str> {
    let mark = document.extra.get("metadata")?.get(MARK)?;
    mark.get("version")?
        .as_str()
        .filter(|_| mark.get("name").and_then(Value::as_str) == Some(&*document.name))
}

/// Stores the results of a device's runs.
pub struct ResultRecorder {
    log: Arc<ResultLog>,
    /// Set in the recorder of one run.
    key: Option<ResultKey>,
}

impl ResultRecorder {
    /// Opens the result log of a host with `[edge]`, and makes the runs in `storage` end there. Blocks.
    pub fn attach(
        storage: Option<&mut RunStorage>,
        config: &Config,
        unusable: &UnusableFiles,
    ) -> Result<Option<Arc<Self>>> {
        let storage = storage.filter(|_| config.journal.place != JournalStorage::Cluster);
        let Some((storage, section)) = storage.zip(config.edge.as_ref()) else { return Ok(None) };
        let data = &config.host.data;
        let results = section.result_store_dir.clone().unwrap_or_else(|| data.join("results"));
        [&data.join(FOLDER), &results].into_iter().try_for_each(|folder| private_folder(folder))?;
        let log = Arc::new(ResultLog::open(&results, section, data.join(FOLDER), unusable)?);
        let recorder = Arc::new(Self { log, key: None });
        storage.recorder = Some(Arc::clone(&recorder) as _);
        Ok(Some(recorder))
    }

    pub(super) fn log(&self) -> &Arc<ResultLog> {
        &self.log
    }

    async fn append(&self, id: RunId, at: Timestamp, mut result: RunResult) -> Result<()> {
        let encode = |result| -> Result<Vec<u8>> {
            let mut encoded = DeviceRecord { id, at, content: RecordContent::Result(result) }.encode()?;
            if let Some(key) = self.key {
                key.add_to(&mut encoded);
            }
            Ok(encoded)
        };
        // Shared parts can make an output far larger than its memory, so it is measured before it is encoded.
        let limit = 8 * MAX_RECORD_BYTES as u64;
        if Size::of(&result.output, limit).bytes <= limit && !result.output.is_deeper(kailash_core::MAX_DEPTH)
        {
            let encoded = encode(result.clone())?;
            if encoded.len() <= MAX_RECORD_BYTES {
                return self.log.append(&encoded, false).await;
            }
        }
        let message = format!(
            "the output was not stored: it may have {MAX_RECORD_BYTES} bytes and {} levels at most (a fixed limit)",
            kailash_core::MAX_DEPTH
        );
        tracing::warn!(target: "kailash::host::device::recorder", run = %id, pipeline = %result.pipeline, "{message}");
        result.output = Value::Null;
        result.error = Some(ResultError { code: "result.size".into(), message, stage: None });
        self.log.append(&encode(result)?, false).await
    }
}

#[async_trait]
impl ResultStore for ResultRecorder {
    fn for_run(&self, summary: Option<&RunSummary>) -> Arc<dyn EndRecorder> {
        Arc::new(Self { log: Arc::clone(&self.log), key: summary.and_then(ResultKey::of) })
    }

    fn records(&self, document: &Document) -> bool {
        marked_version(document).is_some()
    }

    fn check_room(&self) -> Result<()> {
        self.log.check_room()
    }

    fn is_blocked(&self) -> bool {
        self.log.is_disk_full()
    }

    fn ended_among(&self, runs: &HashSet<RunId>) -> Result<HashSet<RunId>> {
        let mut ended = HashSet::new();
        if !runs.is_empty() {
            self.log.scan_ids(0, u64::MAX, |_, id| ended.extend(runs.get(&id).copied()))?;
        }
        Ok(ended)
    }

    fn scan_keyed_runs(&self, records: usize, visit: &mut dyn FnMut(RunId, RunSummary)) -> Result<()> {
        self.log.scan(self.log.next().saturating_sub(records as u64), u64::MAX, |_, encoded| {
            if let Some(ResultKey { key, version }) = ResultKey::read(encoded)
                && let Some(result) = decode_result(encoded)
            {
                let summary = RunSummary {
                    workflow: result.pipeline_name,
                    version,
                    priority: Priority::default(),
                    status: result.status,
                    began: result.started_at,
                    ended: Some(result.completed_at),
                    until: None,
                    key: Some(key),
                };
                visit(result.run_id, summary);
            }
            Ok(())
        })
    }

    async fn error_of(&self, run: RunId) -> Option<Error> {
        let log = Arc::clone(&self.log);
        let read = move || decode_result(&log.read(log.find(run).ok()??).ok()??.encoded)?.error;
        let ResultError { code, message, .. } = task::spawn_blocking(read).await.ok()??;
        Some(Error::new(ErrorKind::Internal, code.to_string(), message))
    }

    async fn record_without_outputs(
        &self,
        run: RunId,
        document: &Document,
        began: Timestamp,
        end: &RunEnd,
    ) -> Result<()> {
        let result = result_without_output(document, end.status, (began, end.at), end.error.as_ref());
        self.append(run, end.at, result).await
    }
}

#[async_trait]
impl EndRecorder for ResultRecorder {
    async fn record(&self, run: RunEnding<'_>) -> Result<()> {
        self.append(run.run, run.at, result_of(run.results, run.status, (run.began, run.at), run.error)).await
    }
}

fn decode_result(encoded: &[u8]) -> Option<StoredResult> {
    let DeviceRecord { id, at, content } = DeviceRecord::decode(encoded).ok()?;
    let RecordContent::Result(result) = content else { return None };
    Some(StoredResult::new(id, at, result, DeliveryState::Pending))
}

/// Returns the result of a run that has `results`.
pub(super) fn result_of(
    results: &Results,
    status: RunStatus,
    times: (Timestamp, Timestamp),
    error: Option<&Error>,
) -> RunResult {
    let mut result = result_without_output(results.workflow().document(), status, times, error);
    if status == RunStatus::Completed {
        result.output = output_of(results);
    }
    if let (Some(error), Some(failure)) = (&mut result.error, results.failures().first()) {
        error.stage = Some(failure.node.clone()).filter(|_| error.code == failure.error.code());
    }
    result
}

pub(super) fn result_without_output(
    document: &Document,
    status: RunStatus,
    (began, at): (Timestamp, Timestamp),
    error: Option<&Error>,
) -> RunResult {
    let error = error.map(|error| ResultError {
        code: error.code().into(),
        message: error.message().chars().take(MAX_MESSAGE_CHARS).collect(),
        stage: None,
    });
    RunResult {
        pipeline: document.name.clone(),
        version: marked_version(document).unwrap_or_default().into(),
        status,
        duration_us: u64::try_from(at.saturating_since(began).as_micros()).unwrap_or(u64::MAX),
        output: Value::Null,
        error,
    }
}

/// Returns the output of a pipeline. That of a workflow is the map of its declared outputs, or else of all its nodes.
fn output_of(results: &Results) -> Value {
    match results.outputs() {
        Some(outputs) if pipeline::is_translated(results.workflow()) => {
            outputs.get_cloned("output").unwrap_or(Value::Null)
        }
        outputs => outputs.unwrap_or_else(|| results.to_map()).into(),
    }
}
