//! What the families of node types share. This crate has no node type.
//!
//! A node reaches the world through [`policy`], which checks every path, address and secret before it is used. The
//! other modules parse common settings, read fields of items, and read and replace files.
//!
//! Programs use `kailash_nodes`, which re-exports the stable part. The rest serves the families and may change.

pub mod alarm_list;
pub mod artifacts;
pub mod atomic;
pub mod blocking;
#[cfg(feature = "tls")]
pub mod client_certificate;
pub mod column_names;
pub mod compare;
pub mod cron;
pub mod dataset;
pub mod field;
pub mod files;
pub mod fingerprint;
pub mod frames;
pub mod glob;
pub mod key;
pub mod media_type;
pub mod metrics;
pub mod operation;
pub mod output_form;
pub mod parameter;
pub mod policy;
pub mod poll;
pub mod pull;
pub mod python_settings;
pub mod rate_meter;
pub mod run_launcher;
pub mod seconds;
pub mod secret;
#[cfg(feature = "server")]
pub mod server;
pub mod signal_link;
pub mod temporary;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod timetable;
#[cfg(feature = "tls")]
pub mod tls;
pub mod variables;
pub mod xml;
