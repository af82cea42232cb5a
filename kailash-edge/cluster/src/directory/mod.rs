//! The directory of hosts: what each host is, where it is, and what it offers.

mod profile;

pub use profile::{HostLoad, HostProfile};
