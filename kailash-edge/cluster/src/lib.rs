//! Clusters of Kailash hosts: Raft, replicated state, failure detection, placement, failover and migration.
//!
//! Log targets start with `kailash_edge`, the crate that re-exports this one.
//!
//! # Life of a cluster command
//!
//! Paths in this section are in `coordination`.
//!
//! `Coordinator::propose` numbers a request, so that it can be retried safely, and forwards it to the leader over
//! HTTP/2 (`net/client.rs`). openraft appends it to the log (`store/log.rs`) and replicates it concurrently. Once a
//! majority has synced it, `store/machine.rs` applies it to the pure state machine (`state/mod.rs`). Keys changed
//! since the last snapshot are in memory, and older ones in one sorted table on disk. A snapshot is that table with
//! the changes merged in.
//!
//! With journals in the cluster, `Journals` is the run log. Records, blobs and idempotency keys have their own key
//! spaces, so map clients cannot see them, and they do not displace the changes that watchers need. An append
//! succeeds only under the driver's lease and at the expected position (`state/journals.rs`). A host has one lease
//! for all its runs, which the leader expires when heartbeats stop. A host takes a new lease at each start and after
//! giving up its runs, which fences its earlier writes. Every host follows all journals
//! (`host/runs/src/runs/cluster`), treats an orphaned run as suspended and due, and takes it over before resuming it.
//!
//! # Life of a write to edge data
//!
//! Paths in this section are in `kailash-edge`.
//!
//! 1. `DataService` (`cluster/src/data/service.rs`) finds the collection in the host's catalog, checks its zones, and
//!    opens a replica if the host has none. `cluster/src/data/reconciler.rs` keeps the catalog in step with the
//!    desired state.
//! 2. The thread of the replica's `Store` (`sync/src/writer.rs`) stages all waiting writes in one `Transaction`. A
//!    write becomes edits of *cells*: a value, a member, an element or a share of a counter
//!    (`sync/src/transaction/plan.rs`).
//! 3. It appends the record to the log, and only then applies it to the `Replica`. Readers and peers never see a
//!    write that is not durable.
//! 4. Each peer has a pull waiting (`cluster/src/data/link.rs`). The reply holds the cells that changed after its
//!    cursor, without those that its version vector covers (`sync/src/exchange.rs`).
//! 5. The peer stores the batch as one record, and joins each cell with its own (`sync/src/cell.rs`). Its next pull
//!    is the acknowledgement.
//! 6. A read computes the value and any conflict from the cells (`sync/src/entry.rs`, `sync/src/conflict.rs`).
//!
//! `Replica` is a pure state machine. `sync/tests/engine` runs it in a seeded simulation. An edge model
//! (`nodes/edge/src/model`) is a collection of maps, and its SQL table follows the replica's changes.

pub mod coordination;
pub mod data;
pub mod desired;
pub mod directory;
pub mod failure_detector;
pub mod fleet;
pub mod lifecycle;
pub mod orchestration;
pub mod placement;
pub mod table;
mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use kailash_sync as sync;
