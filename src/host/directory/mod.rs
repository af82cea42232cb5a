//! This host's entry in the directory of hosts, and the hosts that it finds outside its cluster.

mod announcement;
mod discovery;
mod load;
mod mdns;
mod own_profile;

pub(in crate::host) use discovery::Discovery;
pub(in crate::host) use load::LoadProbe;
pub(in crate::host) use own_profile::profile;
