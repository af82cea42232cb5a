//! Tests with several members in one process, connected over loopback.

mod admission;
mod authentication;
mod cluster;
mod formats;
mod group;
mod journals;
mod leadership;
mod leases;
mod lifecycle;
mod membership;
mod outcomes;
mod partition;
mod recovery;
mod replay;
mod restarts;
mod status;
mod time;
mod watch;

pub(super) use cluster::{TestCluster, TestHost};
