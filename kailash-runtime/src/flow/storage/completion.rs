//! The completion record of a flow, which outlives the ledgers until the program has reported the results.
//!
//! ```text
//! all nodes ended ──> write the record ──> remove the ledgers ──> report the results ──> remove the record, exit
//! ```
//! A flow without ledgers starts from the beginning. Removing the ledgers takes time, and a program may be killed and
//! restarted meanwhile. Without the record, it would process everything twice.
//!
//! `kailash flow run` removes the record with its last two system calls before the exit, so a kill after them
//! counts as a normal exit.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
};

use kailash_core::{Map, Result, Workflow, folders::sync_folder, log::Folder, workflow::Params};

use super::{
    codec,
    durable::{LedgerStore, REMOVED_SUFFIX, folder_error, hash_of},
};

/// The results of a flow that has ended, for a program that runs one flow and exits.
///
/// Start the flow with [`FlowRuntime::retain_ledgers`](crate::FlowRuntime::retain_ledgers), unless [`find`](Self::find) returns its
/// results. When it [has ended](crate::FlowControl::has_ended), call [`record`](Self::record). Report the results, and
/// [`acknowledge`](Self::acknowledge) them as the last step before the exit.
pub struct FlowCompletion {
    results: Map,
    /// The folder of the record.
    folder: PathBuf,
    /// The record stays open so that the file system frees it after the exit, not before.
    _file: File,
    _lock: Folder,
}

impl FlowCompletion {
    /// Records the `results` of the flow in `folder` and removes its ledgers. Returns `None` for a flow without durable
    /// links.
    ///
    /// # Errors
    /// Kind `Conflict` while another process uses the folder; storage errors.
    pub fn record(
        folder: &Path,
        workflow: &Workflow,
        params: &Params,
        results: &Map,
    ) -> Result<Option<Self>> {
        if LedgerStore::ledger_folders(folder)?.is_empty() {
            return Ok(None);
        }
        let lock = Folder::open(folder)?;
        let record_dir = record_folder(folder);
        let mut bytes = Vec::new();
        codec::encode(&mut bytes, &(identity(workflow, params), results))?;
        let write = || {
            fs::create_dir_all(&record_dir)?;
            let mut file = File::create(record_dir.join(RECORD_FILE))?;
            file.write_all(&bytes)?;
            file.sync_all()?;
            [&*record_dir, folder].into_iter().try_for_each(sync_folder)?;
            Ok(file)
        };
        let file = write().map_err(|error| folder_error(&error, &record_dir))?;
        LedgerStore::remove_all(folder)?;
        Ok(Some(Self { results: results.clone(), folder: record_dir, _file: file, _lock: lock }))
    }

    /// Returns the completion of this workflow with these parameters in `folder`, if it was recorded and never
    /// acknowledged.
    ///
    /// # Errors
    /// As [`FlowCompletion::record`].
    pub fn find(folder: &Path, workflow: &Workflow, params: &Params) -> Result<Option<Self>> {
        let record_dir = record_folder(folder);
        let path = record_dir.join(RECORD_FILE);
        if !path.exists() {
            return Ok(None);
        }
        let lock = Folder::open(folder)?;
        let bytes = fs::read(&path).map_err(|error| folder_error(&error, &record_dir))?;
        // A record can only be truncated before the ledgers are removed, and the ledgers record the end too.
        let Ok((recorded_identity, results)) = codec::decode::<(String, Map)>(&mut &bytes[..]) else {
            return Ok(None);
        };
        LedgerStore::remove_all(folder)?;
        let file = File::open(&path).map_err(|error| folder_error(&error, &record_dir))?;
        let completion = Self { results, folder: record_dir, _file: file, _lock: lock };
        if recorded_identity == identity(workflow, params) {
            Ok(Some(completion))
        } else {
            completion.acknowledge().map(|()| None)
        }
    }

    /// Returns the final outputs, as [`Flow::wait`](crate::Flow::wait) returned them.
    #[must_use]
    pub fn results(&self) -> &Map {
        &self.results
    }

    /// Removes the record: the next start runs the flow from the beginning.
    ///
    /// # Errors
    /// Storage errors.
    pub fn acknowledge(&self) -> Result<()> {
        let removed =
            fs::remove_file(self.folder.join(RECORD_FILE)).and_then(|()| fs::remove_dir(&self.folder));
        removed.map_err(|error| folder_error(&error, &self.folder))
    }
}

/// The file name of the record.
const RECORD_FILE: &str = "results";

/// Every release removes a folder with this suffix when it starts a flow, so no record outlives a later start.
fn record_folder(folder: &Path) -> PathBuf {
    folder.join(format!("ended{REMOVED_SUFFIX}"))
}

fn identity(workflow: &Workflow, params: &Params) -> String {
    hash_of(&format!("{:032x} {params:?}", workflow.fingerprint()))
}
