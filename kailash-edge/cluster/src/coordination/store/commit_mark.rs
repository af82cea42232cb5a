//! The id of the last entry that a member knows to be committed. A start applies the log up to there.
//!
//! ```text
//! committed   │ term │ leader │ index │ crc │
//! ```
//! Each commit overwrites the file in place, without a sync. That outlasts a killed process, and costs no second sync for
//! each write. After a power loss the mark may be old, torn or ahead of the log, so its reader checks it against the log.

use kailash_core::{
    Result,
    log::{Disk, DiskFile, RESTORED_MARK, disk_error},
};

use crate::coordination::raft::{LeaderTerm, LogId};

const FILE_NAME: &str = "committed";
/// The size of the three numbers and their checksum.
const MARK_BYTES: usize = 28;

/// The file of the mark. It is absent if the disk was full at the start.
pub(super) struct CommitMark(Option<Box<dyn DiskFile>>);

impl CommitMark {
    /// Opens or creates the file, and returns it with its entry, if it has a valid one.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub(super) fn open(disk: &dyn Disk) -> Result<(Self, Option<LogId>)> {
        let names = disk.list().map_err(|error| disk_error(&error, "the folder of the cluster"))?;
        let exists = |file: &str| names.iter().any(|name| name == file);
        let opened = if exists(FILE_NAME) { disk.open(FILE_NAME) } else { disk.create(FILE_NAME) };
        let file = match opened {
            Ok(file) => file,
            Err(error) => {
                tracing::warn!(target: "kailash_edge::coordinate::store::commit_mark", %error, "cannot open the mark of committed entries");
                return Ok((Self(None), None));
            }
        };

        // A cluster that is restored as a whole continues from its voters' copies, which may lack what this copy has.
        if exists(RESTORED_MARK) {
            return Ok((Self(Some(file)), None));
        }

        let committed = file.read(0, MARK_BYTES).ok().and_then(|bytes| decode(&bytes));
        Ok((Self(Some(file)), committed))
    }

    /// Moves the mark to `committed`. A failure leaves it old or torn, as a power loss does, so the member continues.
    pub(super) fn store(&self, committed: LogId) {
        if let Some(file) = &self.0
            && let Err(error) = file.write(0, &encode(committed))
        {
            tracing::debug!(target: "kailash_edge::coordinate::store::commit_mark", %error, "cannot move the mark of committed entries");
        }
    }
}

fn encode(id: LogId) -> Vec<u8> {
    let mut bytes = [id.leader_id.term, id.leader_id.node_id, id.index].map(u64::to_le_bytes).concat();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<LogId> {
    let (&[term, leader, index], _) = bytes.as_chunks() else { return None };
    let leader = LeaderTerm { term: u64::from_le_bytes(term), node_id: u64::from_le_bytes(leader) };
    let id = LogId::new(leader, u64::from_le_bytes(index));
    (encode(id) == bytes).then_some(id)
}
