//! The decisions that keep placed flows running: ownership, failover, standby copies and migrations.
//!
//! A flow is split into *parts*: single nodes, or the nodes of a cycle. Each part has an [`Assignment`] in the desired
//! state. All decisions here are synchronous and change records by compare-and-set; hosts carry them out.
//!
//! ```text
//! Controller          on the Raft leader    places parts, chooses standbys, starts and ends migrations
//! OwnershipMachine    on each host          starts, stops and promotes one part, and tracks its standbys
//! Migration           on its source         the phases of one migration
//! ```
//! Safety does not rest on clocks. An owner releases a checkpoint only when every standby that is in sync has it, and
//! that set changes only by compare-and-set (W. Lin et al., "PacificA", 2008). Leases only decide when to try.

mod assignment;
mod controller;
mod migration;
mod migration_steps;
mod ownership;
mod service;
mod succession;
mod view;
mod workload;

pub use assignment::{Assignment, CopyState, MoveTarget};
pub use controller::{
    Controller, ControllerSettings, candidates, explain_leniently, part_request, place_flow,
};
pub use migration::{
    Failure, Migration, MigrationCheckpoint, MigrationControl, MigrationPhase, MigrationRequest,
    MigrationStrategy, MovedWorkload, TransferOptions,
};
pub use migration_steps::MigrationStep;
pub use ownership::{LocalFacts, OwnershipMachine, OwnershipStep, StandbyHealth};
pub use service::{MigrationCommand, MigrationProgress, Orchestration, Orchestrator};
pub use succession::{Ancestor, ChangedFlow, Succession};
pub use view::{ClusterView, FlowSpec, HostView, PartId, PartSpec, ViewChange};
pub use workload::Workload;
