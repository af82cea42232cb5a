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
mod routed_readers;
mod state_copy;
mod storage;
mod store;
mod subscription;
mod tail;

pub(in crate::flow) use checkpoint::{CheckpointWriter, OPEN_BATCH_KEY};
pub(in crate::flow) use closed::{BacklogWriter, ClosedLedger, SavedState};
pub use commit_log::COMMITS_FOLDER;
pub(in crate::flow) use commit_log::{CommitSettings, FlowCommits};
pub(in crate::flow) use index::{Delivery, LedgerIndex, PACING_PATIENCE};
pub(in crate::flow) use item_filter::ItemFilter;
pub(in crate::flow) use ledger::{EncodedCheckpoint, Ledger, STATE_LOST, state_lost};
pub(in crate::flow) use ledger_source::LedgerSource;
pub(in crate::flow) use record::{DurableLinkId, LedgerOffset, RecordId, decode as decode_record};
pub(in crate::flow) use recovery::{
    RecoveredCheckpoint, epoch_at, last_checkpoint_end, read_records, snapshot_before,
};
pub(in crate::flow) use replica::LedgerReplica;
pub(in crate::flow) use restored::RestorePoints;
pub(in crate::flow) use storage::open_log;
pub(in crate::flow) use store::{
    CheckpointStore, LedgerStore, LinkSignature, REMOVED_SUFFIX, changed_error, folder_error, hash_of,
};
pub(in crate::flow) use subscription::{LedgerPoll, LedgerSubscription};
