//! Quarantines a run that was running during several consecutive crashes, because it may be their cause.
//!
//! ```text
//! resume ──> file `resumed/RUN` with the crashes so far ──run ends or is suspended──> file removed
//!                        └──found at the next start──> one crash more ──at `runs.max_crashes`──> quarantined
//! ```
//! The files are not synced, because they only have to outlive the process. The journal cannot count instead: a run may crash
//! the host before its first record is written.

use std::{
    collections::HashMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use kailash_core::{Error, ErrorKind, Result, Retry, RunId, locks::MutexExt};
use kailash_host_base::files::private_folder;

/// The file content for a run that was still running at a clean shutdown.
const STOPPED: &str = "stopped";

/// For each run, the number of consecutive crashes during which it was running.
pub(super) struct CrashCounts {
    folder: PathBuf,
    /// 0 sets no limit.
    limit: u32,
    counts: Mutex<HashMap<RunId, u32>>,
}

impl CrashCounts {
    /// Loads the counts that the previous process left in `data`. Blocks.
    pub(super) fn open(data: &Path, limit: u32) -> Self {
        let folder = data.join("resumed");
        let files = match fs::read_dir(&folder) {
            Ok(files) => Some(files),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(
                    target: "kailash::host::runs::quarantine",
                    folder = %folder.display(),
                    %error,
                    "cannot read the crash counts of runs"
                );
                None
            }
        };
        let count = |file: fs::DirEntry| {
            // A power loss may leave the file empty.
            let text = fs::read_to_string(file.path()).unwrap_or_default();
            let crashes = if text == STOPPED { 0 } else { text.parse().unwrap_or(0_u32).saturating_add(1) };
            Some((file.file_name().to_str()?.parse().ok()?, crashes))
        };
        let counts = files.into_iter().flatten().flatten().filter_map(count).collect();
        Self { folder, limit, counts: Mutex::new(counts) }
    }

    /// Records that a run is about to be resumed. One that `was_interrupted` has been through one crash at least.
    ///
    /// # Errors
    /// Kind `Conflict`, code `run.quarantined`, at the limit.
    pub(super) fn record_resume(&self, run: RunId, was_interrupted: bool) -> Result<()> {
        if self.limit == 0 {
            return Ok(());
        }
        let crashes = *self.counts.locked().entry(run).or_insert(u32::from(was_interrupted));
        if crashes >= self.limit {
            let message =
                format!("run {run} is quarantined: it was running during {crashes} consecutive host crashes");
            return Err(Error::new(ErrorKind::Conflict, "run.quarantined", message)
                .with_retry(Retry::Never)
                .with_hint(format!("`kailash runs resume {run}` or `kailash runs cancel {run}`")));
        }
        self.write(run, &crashes.to_string());
        Ok(())
    }

    /// Records a clean shutdown during which the run did not stop in time.
    pub(super) fn record_clean_stop(&self, run: RunId) {
        self.counts.locked().insert(run, 0);
        self.write(run, STOPPED);
    }

    fn write(&self, run: RunId, text: &str) {
        let path = self.folder.join(run.to_string());
        let written = private_folder(&self.folder)
            .and_then(|()| fs::write(&path, text).map_err(|error| Error::io(&path, error)));
        if let Err(error) = written {
            tracing::warn!(
                target: "kailash::host::runs::quarantine",
                %run,
                %error,
                "cannot store the crash count of a run"
            );
        }
    }

    /// Undoes [`CrashCounts::record_resume`] for a run that could not be resumed.
    pub(super) fn abandon(&self, run: RunId) {
        if !self.is_at_limit(run) {
            self.clear(run);
        }
    }

    /// Clears the crash count of a run that ended or was suspended.
    pub(super) fn clear(&self, run: RunId) {
        if self.counts.locked().remove(&run).is_some()
            && let Err(error) = fs::remove_file(self.folder.join(run.to_string()))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(
                target: "kailash::host::runs::quarantine",
                %run,
                %error,
                "cannot delete the crash count of a run"
            );
        }
    }

    /// Lets a quarantined run resume until the next crash.
    pub(super) fn allow_one_more(&self, run: RunId) {
        self.counts.locked().insert(run, self.limit - 1);
    }

    /// Undoes [`CrashCounts::allow_one_more`].
    pub(super) fn quarantine(&self, run: RunId) {
        self.counts.locked().insert(run, self.limit);
        self.write(run, &(self.limit - 1).to_string());
    }

    pub(super) fn is_at_limit(&self, run: RunId) -> bool {
        self.limit > 0 && self.counts.locked().get(&run).is_some_and(|crashes| *crashes >= self.limit)
    }

    pub(super) fn runs(&self) -> Vec<RunId> {
        self.counts.locked().keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUN: RunId = RunId::from_u128(1);

    #[test]
    fn only_consecutive_crashes_of_a_running_run_count() {
        let data = tempfile::tempdir().unwrap();
        let start = || CrashCounts::open(data.path(), 2);
        // Its timer resumes the run, which crashes the host before the journal records anything.
        start().record_resume(RUN, false).unwrap();
        // The host crashes while the run waits in the backlog.
        drop(start());
        let host = start();
        host.record_resume(RUN, false).unwrap();
        host.clear(RUN);
        start().record_resume(RUN, true).unwrap();
        assert_eq!(start().record_resume(RUN, true).unwrap_err().code(), "run.quarantined");
        CrashCounts::open(data.path(), 0).record_resume(RUN, true).unwrap();
    }

    #[test]
    fn a_shutdown_that_does_not_wait_for_the_run_is_not_a_crash() {
        let data = tempfile::tempdir().unwrap();
        let start = || CrashCounts::open(data.path(), 2);
        start().record_clean_stop(RUN);
        start().record_resume(RUN, true).unwrap();
        start().record_resume(RUN, true).unwrap();
        assert!(start().record_resume(RUN, true).is_err());
    }
}
