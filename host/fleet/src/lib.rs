//! What hosts do together: placed flows, rollouts, functions, schedules, edge data and the directory of hosts.
//!
//! The decisions of placement and rollouts are synchronous and stand in `kailash_edge`. This crate carries them out.
//!
//! # Life of a placed flow
//!
//! 1. `placement/deploy.rs` writes one record of the *desired state*. Every host follows those records in one loop
//!    (`placement/reconciler.rs`).
//! 2. The leader's `Controller` asks the placer for a host for each part, and writes its `Assignment`. It also chooses
//!    standbys, rolls out versions and starts migrations.
//! 3. Each host that an assignment names runs a worker for the part (`placement/part`). `OwnershipMachine` tells it to
//!    lead, resign, take over or change the set of standbys, always by compare-and-set.
//! 4. The owner starts the part on its `PartCopy`. The runtime releases a checkpoint when all awaited copies have it,
//!    and cuts a returning copy to the common prefix.
//! 5. Links and standby sessions are streams to the cluster's port (`placement/server.rs`). A link reconnects when the
//!    epoch of its producer changes.
//! 6. The source of a migration performs the steps of `Migration` on each `Movable`: a part, files or a run
//!    (`placement/migrations.rs`).
//!
//! # Life of a function
//!
//! 1. The command line uploads the code as an artifact, and [`functions`] starts a rollout of its hash. Workflows,
//!    flows and pipelines enter at the same point.
//! 2. A rollout is one record of the desired state. Each host stages and serves what the record assigns to it
//!    (`rollouts/member.rs`).
//! 3. The leader asks the hosts for their reports, and writes each decision by compare-and-set
//!    (`rollouts/controller.rs`).
//! 4. A call passes a slot of `kailash_functions`, which applies the timeout and the limit of concurrent calls, and
//!    counts it. Listings, Prometheus and the gates read these counts.

pub mod artifact_repair;
pub mod data;
pub mod directory;
pub mod functions;
pub mod placement;
mod rollout_reports;
pub mod rollouts;
pub mod schedules;
