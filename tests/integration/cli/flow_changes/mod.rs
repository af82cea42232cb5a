//! A flow is changed while it holds state and items.

mod nameless;
mod needs_mosquitto;
mod needs_redis;
mod on_a_host;
mod random_edits;
mod waiting_items;

use std::{fs, io::Write};

use serde_json::Value;

use crate::cli::support::Folder;

/// Appends `items` to `in.jsonl`, which the flows of these tests follow.
fn send(folder: &Folder, items: impl IntoIterator<Item = Value>) {
    let lines: Vec<String> = items.into_iter().map(|item| format!("{item}\n")).collect();
    let mut file = fs::File::options().create(true).append(true).open(folder.path("in.jsonl")).unwrap();
    file.write_all(lines.concat().as_bytes()).unwrap();
}

/// Returns the items in the complete lines of a file, which may be missing.
fn written(folder: &Folder, name: &str) -> Vec<Value> {
    let text = fs::read_to_string(folder.path(name)).unwrap_or_default();
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}
