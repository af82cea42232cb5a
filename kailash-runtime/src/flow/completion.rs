//! The record that a flow has ended, which outlives its ledgers until the program has reported the end.
//!
//! ```text
//! all nodes ended ──> write the record ──> remove the ledgers ──> report the results ──> remove the record, exit
//! ```
//! A flow without ledgers starts from the beginning. Removing them takes time, so a program that is killed meanwhile, and started
//! again by its supervisor, would do everything twice. It finds the record instead.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
};

use kailash_core::{Map, Result, Workflow, log::Folder, workflow::Params};

use super::{
    durable::{GONE, Store, folder_error, hash_of},
    packed,
};

/// The results of a flow that has ended, for a program that runs one flow and exits.
///
/// Start the flow with [`FlowRuntime::keeping`](crate::FlowRuntime::keeping), unless [`find`](Self::find) returns its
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
    /// Records the `results` of the flow in `folder`, and removes its ledgers. None for a flow without durable links.
    ///
    /// # Errors
    /// Kind `Conflict` while another process uses the folder; failing storage.
    pub fn record(
        folder: &Path,
        workflow: &Workflow,
        params: &Params,
        results: &Map,
    ) -> Result<Option<Self>> {
        if Store::all(folder)?.is_empty() {
            return Ok(None);
        }
        let (lock, own) = (Folder::open(folder)?, record_folder(folder));
        let mut bytes = Vec::new();
        packed::put(&mut bytes, &(identity(workflow, params), results))?;
        let write = || {
            fs::create_dir_all(&own)?;
            let mut file = File::create(own.join(RECORD))?;
            file.write_all(&bytes)?;
            file.sync_all()?;
            [&*own, folder].into_iter().try_for_each(|folder| File::open(folder)?.sync_all())?;
            Ok(file)
        };
        let file = write().map_err(|error| folder_error(&error, &own))?;
        Store::forget_all(folder)?;
        Ok(Some(Self { results: results.clone(), folder: own, _file: file, _lock: lock }))
    }

    /// The end of this workflow with these parameters in `folder`, if it was recorded and never acknowledged.
    ///
    /// # Errors
    /// As [`FlowCompletion::record`].
    pub fn find(folder: &Path, workflow: &Workflow, params: &Params) -> Result<Option<Self>> {
        let own = record_folder(folder);
        let path = own.join(RECORD);
        if !path.exists() {
            return Ok(None);
        }
        let lock = Folder::open(folder)?;
        let bytes = fs::read(&path).map_err(|error| folder_error(&error, &own))?;
        // A record can only be truncated before the ledgers are removed, and the ledgers record the end too.
        let Ok((of, results)) = packed::next::<(String, Map)>(&mut &bytes[..]) else { return Ok(None) };
        Store::forget_all(folder)?;
        let file = File::open(&path).map_err(|error| folder_error(&error, &own))?;
        let found = Self { results, folder: own, _file: file, _lock: lock };
        if of == identity(workflow, params) { Ok(Some(found)) } else { found.acknowledge().map(|()| None) }
    }

    /// The outputs that are whole values, as [`Flow::wait`](crate::Flow::wait) returned them.
    #[must_use]
    pub fn results(&self) -> &Map {
        &self.results
    }

    /// Removes the record: the next start runs the flow from the beginning.
    ///
    /// # Errors
    /// Failing storage.
    pub fn acknowledge(&self) -> Result<()> {
        let removed = fs::remove_file(self.folder.join(RECORD)).and_then(|()| fs::remove_dir(&self.folder));
        removed.map_err(|error| folder_error(&error, &self.folder))
    }
}

/// The name of the record in its folder.
const RECORD: &str = "results";

/// Every release removes a folder with this suffix when it starts a flow, so no record outlives a later start.
fn record_folder(folder: &Path) -> PathBuf {
    folder.join(format!("ended{GONE}"))
}

fn identity(workflow: &Workflow, params: &Params) -> String {
    hash_of(&format!("{:032x} {params:?}", workflow.fingerprint()))
}
