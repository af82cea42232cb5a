//! A device whose files were torn by a power loss, or damaged afterwards.

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
};

use reqwest::Method;
use serde_json::json;

use super::scenario::DeviceScenario;
use crate::faults::edge_data::scenario::succeeds;

const SEGMENT_HEADER_BYTES: usize = 32;
const RECORD_HEADER_BYTES: usize = 24;

/// The last segment of a log, in memory.
struct SegmentFile {
    path: PathBuf,
    bytes: Vec<u8>,
    records: Vec<Range<usize>>,
}

impl SegmentFile {
    fn last_in(folder: &Path) -> Self {
        let files = walkdir::WalkDir::new(folder).into_iter().map(|entry| entry.unwrap().into_path());
        let path =
            files.filter(|path| path.extension().is_some_and(|extension| extension == "log")).max().unwrap();
        let bytes = fs::read(&path).unwrap();
        let mut records = Vec::new();
        let mut start = SEGMENT_HEADER_BYTES;
        // Preallocated zeros follow the last record.
        while let Some(length) = bytes.get(start + 4..start + 8).filter(|length| *length != [0; 4]) {
            let end = start + RECORD_HEADER_BYTES + u32::from_le_bytes(length.try_into().unwrap()) as usize;
            records.push(start..end);
            start = end;
        }
        Self { path, bytes, records }
    }

    /// Ends the file with the first half of another record, as a write does that the power loss interrupts.
    fn append_half_a_record(mut self) {
        let last = self.records.pop().unwrap();
        self.bytes.truncate(last.end);
        self.bytes.extend_from_within(last.start..last.start + last.len() / 2);
        fs::write(self.path, self.bytes).unwrap();
    }

    /// Ends the file within the record that contains `text`, as a card does that has lied about a sync.
    fn cut_within(mut self, text: &str) {
        self.bytes.truncate(self.position_of(text));
        fs::write(self.path, self.bytes).unwrap();
    }

    /// Inverts a byte of the record that contains `text`.
    fn damage(mut self, text: &str) {
        let position = self.position_of(text);
        self.bytes[position] ^= 0xff;
        fs::write(self.path, self.bytes).unwrap();
    }

    fn position_of(&self, text: &str) -> usize {
        let position = self.bytes.windows(text.len()).position(|window| window == text.as_bytes());
        position.unwrap_or_else(|| panic!("{} lacks `{text}`", self.path.display()))
    }
}

fn has_damaged_file(folder: &Path) -> bool {
    fs::read_dir(folder).unwrap().any(|file| file.unwrap().file_name().to_string_lossy().contains("damaged"))
}

/// Runs the pipeline, delivers the result, and returns the text by which its record is found.
async fn deliver_one(scenario: &DeviceScenario) -> String {
    let run = scenario.client.try_run(30).await.unwrap();
    scenario.client.sync().await;
    run["output"]["note"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_result_log_and_cursor_lose_no_result_and_stop_no_device() {
    let mut scenario = DeviceScenario::new(&[]).await;
    let client = scenario.client.clone();
    let results = scenario.device.data.join("results");
    let segment = || SegmentFile::last_in(&results.join("log"));

    client.run(3, 10).await;
    scenario.device.kill().await;
    segment().append_half_a_record();
    scenario.start_device().await;
    assert_eq!(client.count("pending_results").await, 3);
    client.run(2, 10).await;
    client.check_exactly_once().await;

    // The cursor and the hub are ahead of the log, and the next results take the index of the lost one.
    let last = deliver_one(&scenario).await;
    scenario.device.terminate().await;
    segment().cut_within(&last);
    scenario.start_device().await;
    assert_eq!(client.count("stored_results").await, 5);
    client.run(2, 10).await;
    client.check_exactly_once().await;

    scenario.device.terminate().await;
    let cursor = scenario.device.data.join("device/cursor.json");
    let text = fs::read(&cursor).unwrap();
    fs::write(&cursor, &text[..text.len() / 2]).unwrap();
    scenario.start_device().await;
    assert_eq!(client.count("pending_results").await, 7, "the device no longer knows what the hub has");
    client.check_exactly_once().await;

    // A damaged record must not take the undelivered ones behind it along.
    let delivered = deliver_one(&scenario).await;
    client.run(3, 10).await;
    scenario.device.kill().await;
    segment().damage(&delivered);
    scenario.start_device().await;
    assert!(has_damaged_file(&results), "the original is kept");
    client.run(2, 10).await;
    client.check_exactly_once().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_replica_keeps_its_entries_and_a_damaged_one_gets_them_from_the_hub() {
    let mut scenario = DeviceScenario::new(&[]).await;
    let client = scenario.client.clone();
    let folder = scenario.device.data.join("pipelines");
    let segment = || SegmentFile::last_in(&folder.join("replica"));
    let set = async |key: &str, value: &str| {
        succeeds(client.device(Method::PUT, &format!("/state/{key}")).json(&json!(value))).await
    };

    set("valve", "half open").await;
    scenario.device.kill().await;
    segment().append_half_a_record();
    scenario.start_device().await;
    assert_eq!(client.device_get("/state/valve").await["value"], "half open");
    client.run(2, 10).await;
    set("door", "closed").await;
    client.sync().await;

    client.run(2, 10).await;
    scenario.device.kill().await;
    segment().damage("half open");
    scenario.start_device().await;
    assert!(has_damaged_file(&folder), "the original is kept");
    assert_eq!(client.count("cached_pipelines").await, 0);
    client.sync().await;
    assert_eq!(client.device_get("/state/valve").await["value"], "half open");
    client.run(2, 10).await;
    client.check_exactly_once().await;
}
