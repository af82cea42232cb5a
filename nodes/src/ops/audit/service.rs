//! The audit logs of a host: one writer per file, shared by all nodes and runs.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use kailash_core::{Error, ErrorKind, Map, Result, Text, locks::MutexExt};
use tokio::time::Instant;

use super::file::{AppendResult, AuditFile, VerifyResult, verify};

/// The maximum number of open files per host.
pub(super) const MAX_OPEN_LOGS: usize = 64;

/// A handle to the audit logs of a host. A file is opened on its first record, and the least recently used file is
/// closed when too many are open.
#[derive(Clone, Default)]
pub struct AuditLogs(Arc<Mutex<HashMap<PathBuf, WriterEntry>>>);

struct WriterEntry {
    writer: SharedAuditFile,
    last_used: Instant,
}

/// The writer of one file. `None` if the file is not yet open or must be reopened.
type SharedAuditFile = Arc<Mutex<Option<AuditFile>>>;

impl AuditLogs {
    /// Appends a record to the log at `path`. Blocks.
    pub(super) fn append(&self, path: &Path, record: &Map, key: &Text) -> Result<AppendResult> {
        let writer = self.writer(path)?;
        let mut file = writer.locked();
        if !file.as_ref().is_some_and(AuditFile::is_current) {
            // Release the lock of the old handle before the new one acquires it.
            *file = None;
            *file = Some(AuditFile::open(path)?);
        }
        let file = file.as_mut().ok_or_else(|| Error::internal("an audit log was not opened"))?;
        file.append(record, key)
    }

    /// Verifies the chain of the log at `path` and searches for the line with the hash `expected`. Blocks.
    pub(super) fn verify(&self, path: &Path, expected: Option<&Text>) -> Result<VerifyResult> {
        if !path.exists() {
            return Err(Error::io(path, std::io::ErrorKind::NotFound.into()));
        }
        let writer = self.writer(path)?;
        let file = writer.locked();
        match file.as_ref() {
            Some(file) => file.verify(expected),
            None => verify(path, expected),
        }
    }

    fn writer(&self, path: &Path) -> Result<SharedAuditFile> {
        // Canonicalize the path, so that two names of one file share a writer.
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let resolved = match path.canonicalize() {
            Ok(resolved) => resolved,
            Err(_) => {
                let folder = folder.canonicalize().map_err(|error| {
                    Error::io(folder, error).with_hint("the folder of an audit log must exist")
                })?;
                folder.join(path.file_name().unwrap_or_default())
            }
        };
        let mut entries = self.0.locked();
        if !entries.contains_key(&resolved) && entries.len() >= MAX_OPEN_LOGS {
            evict_idle(&mut entries)?;
        }
        let last_used = Instant::now();
        let entry = entries
            .entry(resolved)
            .or_insert_with(|| WriterEntry { writer: SharedAuditFile::default(), last_used });
        entry.last_used = last_used;
        Ok(Arc::clone(&entry.writer))
    }
}

/// Closes the least recently used file that is not in use.
fn evict_idle(entries: &mut HashMap<PathBuf, WriterEntry>) -> Result<()> {
    let idle = entries.iter().filter(|(_, entry)| Arc::strong_count(&entry.writer) == 1);
    let oldest = idle.min_by_key(|(_, entry)| entry.last_used).map(|(path, _)| path.clone());
    let oldest = oldest.ok_or_else(|| {
        Error::new(ErrorKind::Limit, "audit.logs", format!("all {MAX_OPEN_LOGS} open audit logs are in use"))
            .with_fixed_limit("write to fewer files at a time")
    })?;
    entries.remove(&oldest);
    Ok(())
}
