//! Functions: small bodies of code that are deployed to nodes and called by name, under limits.
//!
//! A [`FunctionRuntime`] holds the functions of one node. The feature `edge` adds a whole cluster in one process:
//! `EdgeCluster`, with rollouts, health checks and asynchronous calls. It takes the same decisions as real hosts.

#[cfg(feature = "edge")]
mod cluster;
#[cfg(feature = "edge")]
mod deployment;
#[cfg(feature = "edge")]
mod health;
#[cfg(feature = "edge")]
mod member;
#[cfg(feature = "edge")]
mod mesh;
#[cfg(feature = "edge")]
mod node;
#[cfg(feature = "serve")]
mod scheduler;
#[cfg(feature = "edge")]
mod synchronizer;

pub use kailash_functions::*;
pub use kailash_nodes::ops::{CacheSettings, EdgeCache, EdgeCacheStats};

#[cfg(feature = "serve")]
pub use self::scheduler::{EdgeScheduler, SchedulerSummary};
#[cfg(feature = "serve")]
pub use kailash_host_fleet::schedules::machine::{ScheduleFailure, ScheduleProgress, ScheduleRule};

#[cfg(feature = "edge")]
pub use {
    self::synchronizer::{
        EdgeSynchronizer, PendingChange, PullOutcome, SyncDirection, SyncEvent, SyncState, SyncSummary,
        SynchronizerSettings,
    },
    kailash_edge::sync::ConflictStrategy,
};

#[cfg(feature = "edge")]
pub use {
    self::{
        cluster::{ClusterSummary, EdgeCluster, NodeLoad},
        deployment::{DeploymentManager, DeploymentPlan, FunctionDistribution},
        health::{ClusterCheck, HealthMonitor, HealthMonitorSummary},
        mesh::{DispatchedTask, EdgeMesh},
        node::{EdgeDeployment, EdgeNode, ResourceUsage},
    },
    kailash_edge::{
        desired::{DeploymentStrategy, RolloutOptions, RolloutState},
        fleet::{FleetHostStatus as EdgeNodeStatus, FunctionMove, HealthAdvice, HealthCheck},
    },
};
