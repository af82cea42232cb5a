//! The thread that writes and syncs the commits of one log.

use std::{io, sync::Arc};

use kailash_core::{
    Error, Result,
    locks::MutexExt,
    log::{SegmentLog, disk_error},
};

use super::{
    format::CommitEncoder,
    queue::{QueuedRecord, report},
    reserve::SpaceReserve,
    shared_log::SharedCommitLog,
};
use crate::flow::storage::durable::storage::is_disk_full;

pub(super) struct Committer {
    shared: Arc<SharedCommitLog>,
    log: Arc<SegmentLog>,
    encoder: CommitEncoder,
    reserve: SpaceReserve,
}

impl Committer {
    pub(super) fn new(shared: Arc<SharedCommitLog>, log: Arc<SegmentLog>) -> Self {
        Self { reserve: SpaceReserve::new(&shared.folder), encoder: CommitEncoder::default(), shared, log }
    }

    pub(super) fn run(mut self) {
        while self.shared.queue.wait_until_due() {
            self.commit();
        }
    }

    /// Writes what waits. On a full disk, that is only the positions of sinks, which let their links be purged.
    fn commit(&mut self) {
        let shared = Arc::clone(&self.shared);
        let has_reserve = self.reserve.renew();
        let is_spill_behind = shared.is_spill_behind();
        let mut obstacle = None;
        if !has_reserve || is_spill_behind && shared.spill.locked().lacks_room {
            obstacle = Some(self.full_error());
            self.reserve.release();
        }

        let records = shared.queue.begin_commit(has_reserve && !is_spill_behind);
        match self.write(&records) {
            Ok(()) => {
                report(records, &Ok(()));
                shared.queue.end_commit(Vec::new(), obstacle);
            }
            Err(error) if is_disk_full(&error) => {
                self.encoder.forget();
                self.reserve.release();
                shared.request_spill();
                shared.queue.end_commit(records, Some(error));
            }
            Err(error) => {
                shared.queue.fail(&error);
                report(records, &Err(error));
                shared.queue.end_commit(Vec::new(), None);
            }
        }
    }

    /// Writes `records` as one commit, and gives them to their ledgers.
    fn write(&mut self, records: &[QueuedRecord]) -> Result<()> {
        if records.is_empty() {
            return Ok(());
        }

        let commit = self.encoder.encode(records.iter().map(|record| &record.entry));
        let written_before = self.log.write_meter().bytes();
        let index = pollster::block_on(self.log.append(vec![commit.bytes])?)?;
        self.shared.queue.record_sync();

        let cost = self.log.write_meter().bytes() - written_before;
        let bytes = records.iter().map(|record| record.entry.stored_bytes() as u64).sum::<u64>();
        for QueuedRecord { entry, ledger, .. } in records {
            ledger.keep_committed(entry.record.clone(), cost * entry.stored_bytes() as u64 / bytes);
        }
        self.shared.record_commit(bytes, commit.is_independent.then_some(index));
        Ok(())
    }

    fn full_error(&self) -> Error {
        disk_error(
            &io::ErrorKind::StorageFull.into(),
            &format!("the folder {}", self.shared.folder.display()),
        )
    }
}
