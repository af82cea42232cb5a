//! Durable links: items survive a crash and affect the saved state of nodes exactly once.
//!
//! ```text
//! count ──> [ ledger of count ] ──> sum ──> [ ledger of sum ] ──> store ──> [ ledger of store ]
//!                   ^                │               │ one checkpoint for each batch: the offset in the upstream ledger,
//!                   └───── ack ──────┘               │ the state changes and the emitted items
//! ```
//! A node with a durable link has a ledger: a log of its checkpoints, from which downstream nodes read its items. A
//! checkpoint is atomic, so after a crash a batch is either complete or never happened. A ledger purges records once
//! all downstream nodes have checkpointed past them.
//!
//! A flow that runs in one process writes its checkpoints to a commit log first (`commit_log/`). The ledgers of any other
//! write and sync each checkpoint themselves, and their consumers read only what is on disk.

mod batch_cache;
mod checkpoint;
mod closed;
mod commit_log;
mod ended;
mod index;
mod item_filter;
mod ledger;
mod ledger_source;
mod record;
mod recovery;
mod replica;
mod restored;
mod state_copy;
mod storage;
mod store;
mod subscription;
mod tail;

pub(super) use checkpoint::CheckpointWriter;
pub(super) use closed::{BacklogWriter, ClosedLedger, SavedState};
pub use commit_log::COMMITS_FOLDER;
pub(super) use commit_log::{CommitSettings, FlowCommits};
pub(super) use index::{Delivery, LedgerIndex};
pub(super) use item_filter::ItemFilter;
pub(super) use ledger::{Ledger, STATE_LOST, state_lost};
pub(super) use ledger_source::LedgerSource;
pub(super) use record::{DurableLinkId, LedgerOffset, RecordId, decode as decode_record};
pub(super) use recovery::{
    RecoveredCheckpoint, epoch_at, last_checkpoint_end, read_records, snapshot_before,
};
pub(super) use replica::LedgerReplica;
pub(super) use restored::RestorePoints;
pub(super) use storage::open_log;
pub(super) use store::{
    CheckpointStore, LedgerStore, LinkSignature, REMOVED_SUFFIX, changed_error, folder_error, hash_of,
};
pub(super) use subscription::{LedgerPoll, LedgerSubscription};
