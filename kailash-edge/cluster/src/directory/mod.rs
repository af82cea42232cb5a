//! The directory of hosts: what each host is, where it is, and what it offers.

mod matching;
mod profile;

pub(crate) use matching::{mismatched_labels, missing_capabilities};
pub use profile::{HostLoad, HostProfile};
