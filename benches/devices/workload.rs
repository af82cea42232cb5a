//! The pipeline that all parts run, and its results.

use std::{fs::File, io::Write, ops::Range, os::unix::fs::FileExt, path::Path};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use kailash::{
    RunId, RunStatus,
    exec::Timestamp,
    host::uplink::{DeviceRecord, RecordContent, RunResult},
};
use kailash_benches::HostProcess;
use serde_json::{Value as Json, json};

use crate::{http::HttpConnection, process::connect};

pub(crate) const PIPELINE: &str = "cold-room";
pub(crate) const VERSION: &str = "1.0.0";

/// The number of runs at a time with which an outbox is filled.
pub(crate) const FILL_CONCURRENCY: usize = 128;

/// Returns the setting for the number of runs at a time, which is `max_concurrent` in `EdgeConfig`.
pub(crate) fn max_running(runs: usize) -> String {
    format!("runs.max_running={runs}")
}

/// Two stages: a filter, and a mapping of its output.
pub(crate) fn document() -> Json {
    json!({ "name": PIPELINE, "version": VERSION, "stages": [
        {
            "id": "warm", "component_type": "filter",
            "inputs": { "items": "$inputs.readings", "limit": "$inputs.limit" },
            "config": { "condition": "item['celsius'] > limit" },
        },
        {
            "id": "report", "component_type": "json_transform", "depends_on": ["warm"],
            "inputs": { "warm": "$warm", "room": "$inputs.room", "number": "$inputs.number" },
            "config": { "mapping": { "number": "number", "room": "room", "warm": "warm" } },
        },
    ]})
}

pub(crate) fn inputs(number: usize) -> Json {
    let readings = json!([{ "sensor": "floor", "celsius": 3.5 }, warm_reading(number)]);
    json!({ "number": number, "room": "dairy", "limit": 5, "readings": readings })
}

pub(crate) fn output(number: usize) -> Json {
    json!({ "number": number, "room": "dairy", "warm": [warm_reading(number)] })
}

fn warm_reading(number: usize) -> Json {
    json!({ "sensor": "door", "celsius": 5.25 + (number * 7919 % 500) as f64 / 2.0 })
}

/// Returns a record with an id like that of a run that starts now.
pub(crate) fn record(content: RecordContent) -> DeviceRecord {
    let now = jiff::Timestamp::now();
    let id = (u128::from(now.as_millisecond().unsigned_abs()) << 80) | (rand::random::<u128>() >> 48);
    DeviceRecord { id: RunId::from_u128(id), at: Timestamp::from_unix_micros(now.as_microsecond()), content }
}

/// Returns the record that a device stores for the run with `number`.
pub(crate) fn result_record(number: usize) -> Result<DeviceRecord> {
    Ok(record(RecordContent::Result(RunResult {
        pipeline: PIPELINE.into(),
        version: VERSION.into(),
        status: RunStatus::Completed,
        duration_us: rand::random_range(50..5000),
        output: serde_json::from_value(output(number))?,
        error: None,
    })))
}

pub(crate) async fn cache_pipeline(device: &HostProcess) -> Result<()> {
    let body = json!({ "name": PIPELINE, "config": document(), "version": VERSION });
    connect(device).await?.post("/pipelines", &body).await.map(drop)
}

/// Runs the pipeline and checks its output.
pub(crate) async fn execute(device: &mut HttpConnection, number: usize) -> Result<()> {
    let run = device.post(&format!("/execute/{PIPELINE}"), &json!({ "inputs": inputs(number) })).await?;
    ensure!(run["output"] == output(number), "run {number} has another output: {run}");
    Ok(())
}

/// Runs the pipeline once for each of `numbers`, over so many connections.
pub(crate) async fn execute_all(
    device: &HostProcess,
    numbers: Range<usize>,
    connections: usize,
) -> Result<()> {
    let client = async |first: usize| {
        let mut connection = connect(device).await?;
        for number in numbers.clone().skip(first).step_by(connections) {
            execute(&mut connection, number).await?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..connections).map(client)).await.map(drop)
}

/// The floor of durable storage: a file whose blocks of 4 KiB are overwritten and synced one at a time.
pub(crate) struct SyncedBlocks {
    file: File,
    count: u64,
}

impl SyncedBlocks {
    const BLOCK: [u8; 4096] = [7; 4096];

    /// Allocates the blocks, so that a later sync writes no metadata.
    pub(crate) fn allocate(folder: &Path, count: usize) -> Result<Self> {
        let mut file = tempfile::tempfile_in(folder)?;
        (0..count).try_for_each(|_| file.write_all(&Self::BLOCK))?;
        file.sync_all()?;
        Ok(Self { file, count: count as u64 })
    }

    pub(crate) fn write_each(&self) -> Result<()> {
        for block in 0..self.count {
            self.file.write_all_at(&Self::BLOCK, block * 4096)?;
            self.file.sync_data()?;
        }
        Ok(())
    }
}
