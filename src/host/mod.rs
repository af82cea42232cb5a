//! A host: workflows and runs behind one config, and the tasks that keep them going.
//!
//! ```text
//! Config ──> Identity ──> journal ──> Workflows ──> Runs ──> listeners       (built)
//!                                                     listeners ──> Runs     (stopped)
//! ```

pub mod audit;
mod availability;
pub(crate) mod caller_params;
mod check;
mod client;
mod clock;
mod cluster;
mod cluster_token;
pub mod config;
mod confinement;
mod events;
pub mod exposure;
mod files;
pub mod flows;
mod formats;
mod identity;
pub mod keys;
mod latencies;
mod machine_metrics;
mod metrics;
mod monitor;
mod node_metrics;
#[cfg(feature = "otlp")]
mod otlp;
pub mod prices;
#[cfg(feature = "redis")]
mod queues;
mod readable;
pub mod runs;
mod runtime;
mod saved;
mod schedules;
mod start;
mod supervise;
mod tls;
pub mod trace;
mod unusable;
mod warming;
mod webhook;
#[cfg(feature = "redis")]
mod worker;
pub mod workflows;

pub use check::check_files;
pub use client::client_builder;
pub use cluster::{Cluster, ClusterEvent};
pub use cluster_token::check_cluster_token;
pub use events::Bus;
pub use files::random_hex;
pub(crate) use files::whole_file;
pub use identity::Identity;
pub use metrics::Metrics;
pub(crate) use readable::readable;
pub use start::{Host, private_folder};
pub use tls::{PeerTls, Tls};
#[cfg(feature = "redis")]
pub(crate) use worker::WorkerMetrics;
