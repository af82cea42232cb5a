//! The long-running host process, which serves workflows, runs and flows from one config.
//!
//! It also supervises their background tasks.
//!
//! ```text
//! Config ──> Identity ──> journal ──> Workflows ──> Runs ──> listeners       (startup order)
//!                                                     listeners ──> Runs     (shutdown order)
//! ```

pub(crate) mod artifact_repair;
pub mod artifacts;
pub mod audit;
pub(crate) mod caller_params;
mod clock;
mod cluster;
mod cluster_token;
pub mod config;
mod confinement;
mod data;
pub mod device;
mod directory;
mod event_bus;
pub mod exposure;
mod files;
mod finding;
pub mod flows;
mod folder_lock;
mod formats;
pub mod functions;
mod http_client;
#[cfg(feature = "sql")]
pub mod hub;
mod identity;
pub mod keys;
#[cfg(feature = "http")]
mod language_models;
mod lifecycle;
mod metrics;
#[cfg(feature = "sql")]
mod models;
mod monitor;
mod monitor_json;
mod object_only;
mod peer_availability;
mod persistence;
pub mod placement;
mod preflight;
pub mod prices;
pub mod recovery;
mod rollout_reports;
pub(crate) mod rollout_subjects;
pub mod rollouts;
mod run_usage;
pub mod runs;
mod runtime;
pub(crate) mod schedules;
mod service;
mod signatures;
mod supervisor;
mod tls;
pub mod trace;
mod unusable_files;
pub mod uplink;
mod warming;
mod webhook;
pub mod workflows;

pub use cluster::{Cluster, ClusterEvent};
pub use cluster_token::check_cluster_token;
pub use event_bus::Bus;
pub(crate) use files::write_atomically;
pub use files::{private_folder, random_hex};
pub use http_client::client_builder;
pub use identity::Identity;
pub use lifecycle::Host;
pub use metrics::Metrics;
#[cfg(feature = "redis")]
pub(crate) use metrics::WorkerMetrics;
pub(crate) use monitor_json::to_monitor_json;
pub(crate) use object_only::object_only;
pub use preflight::check_files;
#[cfg(feature = "cli")]
pub(crate) use service::HostPurpose;
pub use tls::{PeerTls, Tls};
