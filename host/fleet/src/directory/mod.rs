//! This host's entry in the directory of hosts, and the hosts that it finds outside its cluster.

#[cfg(feature = "serve")]
mod announcement;
mod discovery;
mod load;
#[cfg(feature = "serve")]
mod mdns;
mod own_profile;

pub(crate) use discovery::Discovery;
pub use load::DiskSpace;
pub(crate) use load::LoadProbe;
pub use own_profile::profile;
