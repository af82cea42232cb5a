//! Desired state: records that say what should run where, and the loop by which hosts follow them.
//!
//! ```text
//! deploy ──put──> DesiredStore ──changes──> reconcile ──DesiredState──> Reconciler: starts and stops things
//! ```
//! Every write names the revision that it replaces, so of two concurrent writers one fails.

mod cluster_store;
mod fleet_rollout;
mod local_entry;
mod local_index;
mod local_store;
mod reconcile;
mod record;
mod rollout;
mod rollout_gates;
mod rollout_options;
mod rollout_outage;
mod rollout_protocol;
mod rollout_state;
mod rollout_step;
mod store;

pub use cluster_store::{ClusterStore, DESIRED_PREFIX};
pub use fleet_rollout::{FleetRollout, UNDONE_ON_REQUEST};
pub use local_store::{LocalStore, LocalStoreSettings};
pub use reconcile::{Reconciler, reconcile};
pub use record::{DesiredRecord, DesiredState, DesiredTarget, RecordKey, Revised};
pub use rollout::{MemberHealth, Rollout, RolloutMember, RolloutStep, RolloutStrategy};
pub use rollout_gates::CallSample;
pub use rollout_options::{DeploymentStrategy, RolloutOptions};
pub use rollout_protocol::{HostAssignment, HostReport, IdleNode, VersionRole};
pub use rollout_state::RolloutState;
pub use store::{DesiredStore, RecordChange, is_stale_write, stale_write};
