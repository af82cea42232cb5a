//! Plans and runs workflows: one pure scheduler and one driver, shared by all runtimes.
//!
//! ```text
//! Workflow ──plan──> Plan ──schedule──> Schedule (pure) <──drive──> bodies ──> Results
//!                     shared by runs     one per run
//! ```
//!
//! # Life of a run
//!
//! 1. `kailash_core::format::read` parses a `Document`. `WorkflowBuilder::build` validates it into a `Workflow`, or
//!    returns every `Issue`. A document of the Python SDK is first translated (`kailash-core/src/import`); each node
//!    type declares its SDK keys in `NodeType::sdk`.
//! 2. `Plan::new` (`plan/compile.rs`) builds each node's body and groups nodes into *units*: a node, a cycle (a
//!    strongly connected component), or a pipeline of stream connections. Inputs become slot indices, and successors
//!    become ranges in one array.
//! 3. `Plan::bind` (`plan/bind.rs`) validates the run parameters and resolves one value for each input.
//! 4. `Schedule` (`schedule/mod.rs`) is a pure state machine: `next` returns a ready unit with its inputs, and
//!    `complete` and `fail` record its result. Each iteration of a cycle, item of a foreach and nested workflow gets
//!    a *frame*. Frame numbers are never reused, so that a late result is discarded.
//! 5. The driver (`run/driver.rs`) dispatches ready units under one lock. Inline bodies run at once. Compute bodies
//!    run on the same thread (Local) or on the pool (Parallel). A pool thread completes its unit and takes the next
//!    one itself, so there is no message or wake-up for each node. A future is polled once in place, and becomes a
//!    task only if it is pending. The driver polls in-flight work after each batch, so that timeouts fire beside
//!    nodes that are always ready.
//! 6. With a journal, `JournalWriter` (`journal/writer.rs`) encodes a record for each result, and a task
//!    (`run/journaling.rs`) appends them. That task starts when the driver first waits, so a short run is one append.
//!    A unit with side effects waits until its start record is durable. After a crash the schedule is replayed, and
//!    each unit with a recorded result completes without running.
//! 7. `Results` holds the slots, and resolves names on access (`run/read.rs`).
//!
//! A function node (`kailash-core/src/registry/function`) is an ordinary type: its ports come from the JSON Schemas
//! of its Rust types, and its body converts values with serde. A test replaces bodies while the plan is made, and
//! runs the same driver on tokio's paused clock.
//!
//! # Life of a flow
//!
//! 1. `plan/flow` turns each connection into a link, and classifies each node as a source, a stage, or a body that is
//!    called for each item. `flow/part/wiring.rs` creates the links.
//! 2. Each node is a task with a loop (`flow/nodes/node_task.rs`, `flow/nodes/source_loop.rs`, `flow/nodes/stage_loop.rs`). A node that
//!    computes or blocks has its own thread; a `Body::bounded` one only while its calls are slow
//!    (`flow/nodes/thread_placement.rs`). A pure bounded one takes whole batches (`flow/nodes/pure_loop.rs`), and calls
//!    the like nodes behind it (`flow/nodes/row.rs`).
//! 3. `flow/links/memory_link.rs` is a queue that applies backpressure or drops the oldest items. `flow/nodes/error_handling.rs`
//!    retries a failed item, drops it, routes it to `error`, or ends the flow.
//! 4. A node at a durable link has a *ledger* (`flow/storage/durable`): a segment log with one checkpoint record of input
//!    positions, state changes and output. A durable link is an offset in the producer's ledger. Consumers read only
//!    synced records, and fully consumed segments are deleted. After a crash, or a failure between checkpoints, a
//!    stage is reopened with its last checkpointed state. The record also holds the fingerprints of `distinct`
//!    (`flow/storage/dedup.rs`) and the items of `Delay` (`flow/nodes/delay_loop.rs`).
//! 5. Between processes (`flow/links/remote`) the consumer connects to the producer, reconnects, and grants credit. Items
//!    queue on the producer's side, where the link's policy applies. A durable link transfers ledger records
//!    unchanged. `flow/operations/isolated` supervises a process for each node. Across hosts, each part runs independently and
//!    retains its ledgers until the flow is removed; an offset names its flow, so two deployments cannot be confused.
//! 6. Replicas share a link or filter a ledger (`flow/links/partitioning.rs`), and `flow/links/replica_order.rs` restores their
//!    order. `flow/nodes/input_join.rs` joins several inputs, and `flow/links/cycle_termination.rs` detects an empty cycle.
//! 7. If a changed document has the same nodes and links, `flow/nodes/reload.rs` replaces the changed bodies between two
//!    checkpoints. `flow/storage/completion.rs` records the end of a flow while its ledgers are deleted.
//!
//! `System` (`system/mod.rs`) makes node types from plain functions. `host/runs/src/flows` supervises deployed flows.
//!
//! # Life of a distributed run
//!
//! The driver is the same. `Plan::with_remote` replaces each compute or async body with a proxy
//! (`distributed/remote_body.rs`), unless the node may suspend or is `Spec::host_local`. The proxy sends a task to a
//! Redis stream, and waits for the reply in the driver's own stream. Retries, timeouts, failure policies and the
//! journal stay with the driver.
//!
//! - A `Worker` reads tasks in the queue's consumer group and builds their bodies. It replies in a script that
//!   succeeds only if it still owns the task. `distributed/worker/reclaim.rs` takes over tasks whose lease has
//!   expired.
//! - Workers publish their node types three times per lease (`distributed/worker/heartbeat.rs`). The driver
//!   (`distributed/worker_registry.rs`) rejects a new run that no worker can execute; a resumed run waits instead.
//!   Workers and queues are listed in sets, so no command scans the server.
//! - A queue is three streams, one for each priority. An idle worker blocks on all three. Under a backlog a script
//!   fetches in the order of `distributed/worker/priority_picker.rs`, and enforces the rate limit.
//! - Every message starts with its format. A worker returns a task of another release uncounted
//!   (`distributed/worker/declined.rs`). It stops fetching while a worker of a later format is alive, because each
//!   returned task is delayed. Heartbeats only gain fields, so every release can read them.
//! - A task carries the `traceparent` of its node's span (`trace.rs`; `host/base/src/trace` creates the spans).

#[cfg(feature = "redis")]
mod distributed;
mod flow;
mod journal;
mod memory_limits;
mod plan;
mod run;
mod runtime;
mod schedule;
mod system;
#[doc(hidden)]
pub mod task;
#[cfg(feature = "testing")]
pub mod testing;
mod trace;

#[cfg(feature = "redis")]
pub use distributed::{
    AttachedRun, DeadLetter, DistributedRuntime, FinishedRun, Fleet, PriorityState, Queue, QueueState,
    QueueWork, RateLimit, Route, Worker, WorkerInfo, WorkerProfile, WorkerSettings, WorkerStats,
};
#[doc(hidden)]
pub use flow::{COMMITS_FOLDER, recording};
pub use flow::{
    DeadLetters, DiskWrites, FailedItem, Flow, FlowChange, FlowCompletion, FlowControl, FlowFolder,
    FlowRuntime, HealthLog, ItemAges, ItemHold, KeyPage, KeyQuery, LinkTransport, NodeChange, NodeFate,
    NodeHealth, NodeStats, PeerConnection, PeerConnector, Stall, Tap, TapFeed, TapMode, TappedItem, standby,
};
#[cfg(feature = "isolated")]
pub use flow::{FlowPart, IsolatedControl, IsolatedFlow, IsolatedRuntime, SocketFolder};
#[cfg(feature = "redis")]
pub use flow::{RedisListener, RedisSockets};
pub use journal::{
    CarriedResults, EndRecorder, HistoryEntry, Journal, JournaledRun, LastRecord, NodeNotes, Replayer,
    ResumeCondition, RetryOptions, RunEnd, RunEnding, RunSignal, SalvageOutcome, Salvaged, SignalWaits,
    Summary, TimedHistoryEntry, TimelineEntry,
};
pub use memory_limits::MemoryLimits;
pub use plan::{Plan, WarmupReport};
#[doc(hidden)]
pub use run::spans;
pub use run::{
    ClockReading, Events, Hook, NodeError, NodeStatus, NodeWarning, Outcome, OutputRetention, Permit,
    Prepared, Results, RunControl, RunError, RunHandle, Settings, StartOptions, SteadyTime, TimerClock,
    Unfinished,
};
#[cfg(feature = "parallel")]
pub use runtime::ParallelRuntime;
pub use runtime::{LocalRuntime, Runtime, runtime_by_name};
pub use system::{IntoItems, IntoSinkResult, Linker, NodeRef, System};
pub use trace::{Tracer, Work};
