//! Tracks the files that a host skips at startup because it cannot use them, and reports them to the operator.
//!
//! `serve --check` uses the same readers as the start.

use std::{
    fmt::Display,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use kailash_core::{Error, Result, folders::readable_paths, locks::MutexExt, log::ReadOnlyFolder};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::gauge::ConstGauge,
};

use crate::{files::open_regular, finding::Finding, keys::Keys};

/// The maximum number of listed reports. All reports are logged and counted.
const MAX_LISTED: usize = 100;

const CODE: &str = "file.unusable";
const HINT: &str = "the log has the reason; repair or remove the file, and restart the host";

/// The folders that a host creates in its data folder, parents first.
const FOLDERS: [&str; 19] = [
    "alarms",
    "artifacts",
    "artifacts/content",
    "artifacts/parts",
    "artifacts/signatures",
    "audit",
    "collections",
    "flows",
    "history",
    "journal",
    "journal/blobs",
    "journal/blobs/content",
    "journal/blobs/holders",
    "journal/log",
    "monitor",
    "resources",
    "resumed",
    "warming",
    "workflows",
];

/// Files in the data folder that the host opens later, and creates if they are missing.
const FILES: [&str; 8] = [
    "audit/activity.1.jsonl",
    "audit/activity.jsonl",
    "audit/changes.1.jsonl",
    "audit/changes.jsonl",
    "clock.json",
    "cluster/lock",
    "journal/log/lock",
    "monitor/lock",
];

/// A handle to the reports of a host.
#[derive(Clone)]
pub struct UnusableFiles {
    reports: Arc<Mutex<FileReports>>,
    /// Queried each time, because the key files are reloaded when they change.
    keys: Keys,
}

#[derive(Default)]
struct FileReports {
    listed: Vec<(Finding, Error)>,
    count: usize,
}

impl UnusableFiles {
    /// Creates the list, and logs an error if the file of `keys` is unusable.
    pub fn new(keys: Keys) -> Self {
        if let Some(error) = keys.file_error() {
            tracing::error!(
                target: "kailash::host::unusable_files",
                code = CODE,
                %error,
                hint = error.hint(),
                "API keys are rejected until their file is repaired"
            );
        }
        Self { reports: Arc::default(), keys }
    }

    /// Returns the API keys.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Reports that `path` cannot be used because of `error`, with the `consequence`.
    pub fn report(&self, path: &Path, consequence: impl Display, error: Error) {
        let path = path.display().to_string();
        tracing::error!(
            target: "kailash::host::unusable_files",
            code = CODE,
            %error,
            hint = error.hint(),
            %path,
            %consequence,
            "cannot use a file"
        );
        let mut reports = self.reports.locked();
        reports.count += 1;
        if reports.listed.len() < MAX_LISTED {
            // Omits the error's message, which may quote the file: keys with the scope `read` can see findings.
            let message = format!("cannot use `{path}` ({}): {consequence}", error.code());
            let location =
                error.place().map_or_else(|| path.clone(), |location| format!("{path}, {location}"));
            let error = if error.to_string().contains(&path) { error } else { error.at(location) };
            reports.listed.push((Finding::warning(CODE, message, HINT), error));
        }
    }

    /// Renames `path` so that the host can create it again, and reports it. Blocks.
    pub(crate) fn rename_and_report(&self, path: &Path, error: Error) {
        match rename_damaged(path) {
            Ok(new) => self.report(path, format_args!("it was renamed to `{}`", new.display()), error),
            Err(cause) => {
                self.report(path, format_args!("it cannot be renamed either ({})", cause.code()), error);
            }
        }
    }

    /// Renames `path` to `*.damaged` if it exists and is not a readable file. Blocks.
    pub fn require_file(&self, path: &Path) {
        match open_regular(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                self.rename_and_report(path, Error::io(path, error));
            }
            _ => {}
        }
    }

    /// Renames entries in `data` to `*.damaged` if they occupy the path of a required folder or file. Blocks.
    pub fn check_layout(&self, data: &Path) {
        for folder in FOLDERS.map(|name| data.join(name)) {
            // A symlink may point to a volume that is not mounted yet.
            if folder.is_file() && !folder.is_symlink() {
                self.rename_and_report(&folder, Error::io(&folder, io::ErrorKind::NotADirectory.into()));
            }
        }
        // Leaves a file that is only unreadable: another process may hold it as its lock.
        let is_blocked = |path: &PathBuf| path.symlink_metadata().is_ok() && !path.is_file();
        let segments = ["journal/log", "monitor"].into_iter().flat_map(|log| readable_paths(&data.join(log)));
        let segments: Vec<PathBuf> =
            segments.filter(|path| path.extension().is_some_and(|extension| extension == "log")).collect();
        for file in FILES.map(|name| data.join(name)).into_iter().chain(segments).filter(is_blocked) {
            self.require_file(&file);
        }
        for log in ["cluster", "journal/log", "monitor"] {
            let folder = ReadOnlyFolder::open(data.join(log));
            if let Some(segment) = folder.ok().and_then(|folder| folder.segment_without_header()) {
                let error = Error::invalid("log.damaged", "the last segment of the log has no valid header");
                self.report(&segment, "its records are lost, unless a crash interrupted its creation", error);
            }
        }
    }

    /// Returns the number of unusable files.
    pub fn count(&self) -> usize {
        let is_keys_file_unusable = self.keys.file_error().is_some();
        self.reports.locked().count + usize::from(is_keys_file_unusable)
    }

    /// Describes the unusable files for the operator.
    pub fn findings(&self) -> Vec<Finding> {
        let keys = self.keys.file_error().map(|error| {
            let hint = "restore it from a backup; the host needs no restart";
            Finding::warning(CODE, format!("API keys are rejected: {error}"), hint)
        });
        keys.into_iter()
            .chain(self.reports.locked().listed.iter().map(|(finding, _)| finding.clone()))
            .collect()
    }

    /// Returns the errors, each with the path of its file.
    pub fn errors(&self) -> Vec<Error> {
        let keys = self.keys.file_error();
        keys.into_iter().chain(self.reports.locked().listed.iter().map(|(_, error)| error.clone())).collect()
    }
}

impl std::fmt::Debug for UnusableFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UnusableFiles").finish_non_exhaustive()
    }
}

impl Collector for UnusableFiles {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let gauge = ConstGauge::new(i64::try_from(self.count()).unwrap_or(i64::MAX));
        let help = "Files that the host could not use and skipped";
        gauge.encode(encoder.encode_descriptor("unusable_files", help, None, gauge.metric_type())?)
    }
}

/// Renames `path` to `PATH.damaged`, or to `PATH.damaged.2` and so on: nothing is overwritten. Blocks.
pub fn rename_damaged(path: &Path) -> Result<PathBuf> {
    let mut new = path.with_added_extension("damaged");
    for number in 2_u64.. {
        if new.symlink_metadata().is_err() {
            break;
        }
        new = path.with_added_extension(format!("damaged.{number}"));
    }
    fs::rename(path, &new).map_err(|error| Error::io(path, error))?;
    Ok(new)
}
