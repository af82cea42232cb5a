//! The sync engine: replicas of a collection accept writes without a network, exchange deltas, and converge.
//!
//! ```text
//!            Write ──> Transaction ──┐                  ┌──> Storage::append
//!                                    ├──> Record ───────┤
//! peer ──> Batch ──> Replica::admit ─┘                  └──> Replica::apply, once it is durable
//! peer <── Pull  <── Replica::pull
//! ```
//! [`Replica`] is a pure state machine: the caller passes in the time and the session id, and moves its records and
//! messages. [`Store`] runs one over a [`Storage`] with group commit, and pulls through a [`Transport`].
//!
//! Causality, not time, decides whether one write replaces another. Concurrent writes are merged by the
//! [`MergeType`] of the collection, or all kept as a [`Conflict`].
//!
//! ```
//! use std::sync::Arc;
//!
//! use kailash_core::{exec::SystemClock, value};
//! use kailash_sync::{Change, MemoryStorage, MergeType, Settings, Store, Write};
//!
//! let open = |host| {
//!     let settings = Settings::new(host, MergeType::Counter);
//!     Store::open(settings, MemoryStorage::default(), Arc::new(SystemClock::default()))
//! };
//! let mut shop = open("shop")?;
//! let depot = open("depot")?;
//! pollster::block_on(async {
//!     shop.write(Write::new("bolts", Change::Add(-3))).await?;
//!     depot.write(Write::new("bolts", Change::Add(10))).await?;
//!     depot.pull_from("shop", &mut shop).await
//! })?;
//! assert_eq!(depot.get("bolts")?.map(|entry| entry.value), Some(value!(7)));
//! # Ok::<(), kailash_core::Error>(())
//! ```

mod cell;
mod change;
mod codec;
mod conflict;
mod counter;
mod entry;
mod exchange;
mod garbage;
mod hlc;
mod idempotency;
mod lineage;
mod log_storage;
mod message;
mod record;
mod replica;
mod settings;
mod slots;
mod snapshot;
mod storage;
mod store;
mod table;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod transaction;
mod transport;
mod value;
mod writer;

pub use change::{Change, Expect, MAX_KEY_BYTES, Receipt, Resolution, Write};
pub use conflict::{Conflict, ConflictVersion};
pub use entry::Entry;
pub use exchange::ChangedKeys;
pub use hlc::Hlc;
pub use idempotency::IdempotencyKey;
pub use lineage::{Dot, SessionId, VersionVector};
pub use log_storage::LogStorage;
pub use message::{Batch, Cursor, Pull};
pub use record::Record;
pub use replica::{Applied, Replica, ReplicaSize};
pub use settings::{ConflictStrategy, MergeFunction, MergeType, Settings};
pub use storage::{MemoryStorage, Storage};
pub use store::{PeerStatus, Store};
pub use transaction::Transaction;
pub use transport::{Round, Transport};
pub use value::{MAX_VALUE_BYTES, as_reference, reference};
