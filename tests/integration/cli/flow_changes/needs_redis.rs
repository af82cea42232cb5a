//! A reader of Redis keeps the position that an earlier release has left only with the server.

use std::{
    fs,
    path::{Path, PathBuf},
};

use kailash_test_support::redis::RedisServer;
use serde_json::Value;

use super::written;
use crate::cli::support::Folder;

const READING: &str = r#"
format: "2.0"
name: billing
nodes:
  orders: {type: RedisReader, config: {url: "URL", key: orders, max_messages: 1}}
  log: {type: JSONLinesWriter, from: orders, config: {file_path: log.jsonl, append: true}}
"#;

fn find_layout(folder: &Path) -> Option<PathBuf> {
    let mut paths = fs::read_dir(folder).ok()?.map(|entry| entry.unwrap().path());
    paths.find_map(|path| if path.ends_with("layout") { Some(path) } else { find_layout(&path) })
}

/// Hides the field of the layout that earlier releases did not write.
fn backdate(layout: &Path) {
    const FIELD: &[u8] = b"has_whole_history";
    let mut bytes = fs::read(layout).unwrap();
    while let Some(start) = bytes.windows(FIELD.len()).position(|window| window == FIELD) {
        bytes[start] = b'_';
    }
    fs::write(layout, bytes).unwrap();
}

/// Returns the first entry of a reader without a checkpoint, whose namesake in the group `kailash` has read one of two.
fn first_entry(is_from_earlier_release: bool) -> Value {
    let redis = RedisServer::on_tcp("");
    for command in [
        "XADD orders 1-1 v first",
        "XGROUP CREATE orders kailash 0",
        "XREADGROUP GROUP kailash orders NOACK STREAMS orders >",
        "XADD orders 2-1 v second",
    ] {
        redis.query::<()>(command);
    }
    let document = READING.replace("URL", &redis.url());

    // This start stores the flow, and fails before the reader has a checkpoint.
    let folder = Folder::with("flow.yaml", document.replace("key:", "password: env:KAILASH_UNSET, key:"));
    assert_ne!(folder.kailash(&["flow", "run", "flow.yaml"]).code, 0);
    let layout = find_layout(&folder.path(".")).unwrap();
    if is_from_earlier_release {
        backdate(&layout);
    }

    folder.write("flow.yaml", document);
    let output = folder.kailash(&["flow", "run", "flow.yaml"]);
    assert_eq!(output.code, 0, "{output:?}");
    written(&folder, "log.jsonl")[0]["payload"]["v"].clone()
}

#[test]
fn reader_without_a_checkpoint_stays_in_the_group_of_its_earlier_release() {
    assert_eq!(first_entry(true), "second");
    assert_eq!(first_entry(false), "first");
}
