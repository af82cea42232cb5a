//! What every part of a host uses: config, identity, keys, TLS, audit log, clock, artifacts, traces and metrics.
//!
//! [`service`] defines how the parts start and stop, and [`supervisor`] watches their tasks. This crate knows no run,
//! flow or device. A service of a higher layer adds its own collectors to [`metrics`].
//!
//! Programs use `kailash::host`, which re-exports the stable part of the host's crates. The rest may change.

pub mod artifacts;
pub mod audit;
pub mod caller_params;
pub mod clock;
pub mod cluster_token;
pub mod config;
pub mod disk_wear;
pub mod event_bus;
pub mod files;
pub mod finding;
pub mod folder_lock;
pub mod formats;
#[cfg(feature = "serve")]
pub mod http_client;
pub mod identity;
pub mod keys;
pub mod metrics;
pub mod object_only;
pub mod recovery;
pub mod run_usage;
pub mod service;
mod signatures;
pub mod supervisor;
pub mod tls;
pub mod trace;
pub mod unusable_files;
