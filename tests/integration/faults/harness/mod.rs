//! The fault injection harness: host processes, faulty links between them, and clients that record a history.

mod clients;
mod cluster;
mod host;
mod links;
mod process;

pub(crate) use clients::{REQUEST_TIMEOUT, Workload};
pub(crate) use cluster::TestCluster;
pub(crate) use host::{device, hub, standalone};
pub(crate) use kailash_test_support::host::{HostProcess, Launcher};
pub(crate) use links::{FaultyLinks, LinkFault};
