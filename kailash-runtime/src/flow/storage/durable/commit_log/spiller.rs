//! The thread that moves committed records into the files of their ledgers, and then cuts the commit log.

use std::{thread, time::Duration};

use kailash_core::{Result, locks::MutexExt, log::SegmentLog};

use super::{queue::Deadline, shared_log::SharedCommitLog};
use crate::flow::storage::durable::storage::is_disk_full;

/// How often the ledgers are tried again on a full disk.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The failed rounds in a row after which the log gives up. One may only have met the removal of a stopped flow.
const MAX_FAILURES: u32 = 3;

/// What the committer and the spiller know of each other. Bytes are counted before their compression.
#[derive(Clone, Copy, Default)]
pub(super) struct SpillProgress {
    pub(super) committed_bytes: u64,
    pub(super) spilled_bytes: u64,
    /// The number of committed bytes after which the ledgers are written.
    pub(super) interval_bytes: u64,
    /// The last commit from which on the log can be read.
    pub(super) last_independent: u64,
    pub(super) is_requested: bool,
    /// Whether the last round has failed on a full disk.
    pub(super) lacks_room: bool,
    pub(super) is_closed: bool,
}

pub(super) fn run(shared: &SharedCommitLog, log: &SegmentLog) {
    let mut failures = 0;
    loop {
        let progress = *shared.spill.locked();
        if progress.is_closed {
            return;
        }

        for flow in shared.flows() {
            flow.purge_ledgers();
        }
        let is_due = progress.committed_bytes - progress.spilled_bytes >= progress.interval_bytes;
        let is_retry = progress.lacks_room || failures > 0;
        if !is_due && !progress.is_requested && !is_retry || shared.queue.has_failed() {
            thread::park();
            continue;
        }

        shared.spill.locked().is_requested = false;
        let spilled = spill(shared, log, progress);
        shared.spill.locked().lacks_room = spilled.as_ref().is_err_and(is_disk_full);
        match spilled {
            Ok(()) => {
                failures = 0;
                let was_behind = shared.is_spill_behind();
                shared.spill.locked().spilled_bytes = progress.committed_bytes;
                if was_behind {
                    shared.queue.hurry(Deadline::NOW);
                }
            }
            Err(error) if is_disk_full(&error) => thread::park_timeout(RETRY_DELAY),
            Err(_) if failures + 1 < MAX_FAILURES => {
                failures += 1;
                thread::park_timeout(RETRY_DELAY);
            }
            // The log could never be cut again. Its flows restart with a new one, and only the cause keeps failing.
            Err(error) => shared.queue.fail(&error),
        }
    }
}

/// Writes at least what was committed at `progress` to the ledgers, and removes that from the log.
fn spill(shared: &SharedCommitLog, log: &SegmentLog, progress: SpillProgress) -> Result<()> {
    let mut outcome = Ok(());
    for flow in shared.flows() {
        outcome = outcome.and(flow.spill_ledgers());
    }
    outcome.and(shared.replay_abandoned(log))?;

    pollster::block_on(log.purge(progress.last_independent)?).map(drop)
}
