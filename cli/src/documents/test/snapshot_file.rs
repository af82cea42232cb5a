//! `NAME.test.snap`: the snapshots of the cases in one file, as one YAML document for each.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::Context;
use kailash_core::Error;

use super::diff::diff;
use crate::terminal::{
    file,
    refusal::{Refusal, source::read_source},
};

/// The start of a snapshot, which the name of its case follows.
const SEPARATOR: &str = "--- # ";

/// The stored snapshots, by the name of their case.
pub(super) struct SnapshotFile {
    path: PathBuf,
    snapshots: BTreeMap<String, String>,
    has_changes: bool,
}

impl SnapshotFile {
    /// Reads the snapshots of the cases at `cases`, if there are any.
    pub(super) fn read(cases: &Path) -> Result<Self, Refusal> {
        let path = cases.with_extension("snap");
        let text = if path.exists() { read_source(&path)?.text } else { String::new() };
        let mut snapshots: Vec<(String, String)> = Vec::new();
        for line in text.lines() {
            if let Some(name) = line.strip_prefix(SEPARATOR) {
                snapshots.push((name.to_owned(), String::new()));
            } else if let Some((_, snapshot)) = snapshots.last_mut() {
                snapshot.extend([line, "\n"]);
            }
        }
        // The working directory may change before the file is written.
        let path = std::path::absolute(&path).map_err(|error| Error::io(&path, error))?;
        Ok(Self { path, snapshots: snapshots.into_iter().collect(), has_changes: false })
    }

    /// Describes how `actual` differs from the stored snapshot of `case`.
    pub(super) fn mismatch(&self, case: &str, actual: &str) -> Option<String> {
        match self.snapshots.get(case) {
            None => Some("there is no snapshot yet; `--update` writes it".to_owned()),
            Some(stored) if stored == actual => None,
            Some(stored) => Some(format!(
                "the snapshot differs (- stored, + actual); `--update` accepts it\n{}",
                diff(stored, actual)
            )),
        }
    }

    /// Replaces the snapshot of `case`, and returns whether it changed.
    pub(super) fn update(&mut self, case: &str, actual: &str) -> bool {
        let is_changed = self.snapshots.insert(case.to_owned(), actual.to_owned()).as_deref() != Some(actual);
        self.has_changes |= is_changed;
        is_changed
    }

    /// Drops the snapshots that no case uses, and writes the file if it changed. An empty file is deleted.
    pub(super) fn save(mut self, is_used: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        let count = self.snapshots.len();
        self.snapshots.retain(|case, _| is_used(case));
        if !self.has_changes && self.snapshots.len() == count {
            return Ok(());
        }
        if self.snapshots.is_empty() {
            return std::fs::remove_file(&self.path)
                .with_context(|| format!("cannot delete `{}`", self.path.display()));
        }
        let parts = self
            .snapshots
            .iter()
            .flat_map(|(case, snapshot)| [SEPARATOR, case.as_str(), "\n", snapshot.as_str()]);
        file::write(Some(&self.path), &parts.collect::<String>())
    }
}
