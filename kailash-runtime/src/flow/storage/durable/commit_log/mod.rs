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
mod gathering;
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

pub(super) use self::{flow_commits::CheckpointRecords, queue::OnWritten, shared_log::recover};
pub(in crate::flow) use self::{
    flow_commits::{CommitSettings, FlowCommits, Urgency},
    mark::CommitMark,
};

/// The folder that holds the commit logs of the flows below its parent. No flow of a host can have this name.
pub const COMMITS_FOLDER: &str = "_commits";
