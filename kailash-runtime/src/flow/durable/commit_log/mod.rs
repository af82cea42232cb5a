//! The commit log: one write and one sync for the checkpoints of many nodes and flows.
//!
//! ```text
//! checkpoints ──> queue ──> one record and one sync ──> the tail of each ledger, in memory
//!      │                          │                            │ every few megabytes, and when the flow stops
//!      v                          v                            v
//! nodes without effects     side effects, acknowledgements     the files of the ledgers; then the log is cut
//! ```
//! The checkpoints of one flow keep their order, and a consumer's follows that of its producer. Every prefix of the log is
//! therefore a state in which the flow once was, and a node without effects need not wait for the disk.
//!
//! While a flow uses a log, the name of its ledger folder ends with a [`CommitMark`]. The next start after a crash finds the
//! missing records by that mark, and a release without commit logs refuses the folder.

mod committer;
mod flow_commits;
mod format;
mod mark;
mod queue;
mod replay;
mod reserve;
mod shared_log;
mod spiller;
#[cfg(test)]
#[cfg(feature = "testing")]
pub(super) mod test_machine;
#[cfg(test)]
#[cfg(feature = "testing")]
mod tests;

pub(in crate::flow) use self::{
    flow_commits::{CommitSettings, FlowCommits, Urgency},
    mark::CommitMark,
};
pub(super) use self::{queue::OnWritten, shared_log::recover};

/// The folder that holds the commit logs of the flows below its parent. No flow of a host can have this name.
pub const COMMITS_FOLDER: &str = "_commits";

/// Returns about how much a disk writes for one sync of `bytes`: they are zeros first, and then fill a part of a block.
pub(super) fn disk_bytes(bytes: usize) -> u64 {
    const BLOCK_BYTES: u64 = 4096;
    BLOCK_BYTES + 2 * bytes as u64
}
