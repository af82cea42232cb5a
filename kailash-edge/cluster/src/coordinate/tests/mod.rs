//! Members in one process that speak to each other over loopback.

mod cluster;
mod cut;
mod group;
mod journals;
mod leases;
mod outcomes;
mod restarts;
mod standing;
mod strangers;
mod time;
mod watching;

pub(super) use cluster::{Cluster, Host};
