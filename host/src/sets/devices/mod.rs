//! Sets for the devices of a hub.
//!
//! ```text
//! hub      request ──publish──> a release, and a rollout that admits one batch of devices after the other
//! device   assignment ──agent──> download ──> program, after a trial ──> a set of this host, with its gates ──> report
//! ```

mod agent;
mod download;
mod files;
mod leftovers;
mod local;
mod pending;
mod program;
#[cfg(feature = "sql")]
mod publish;
mod release;
mod round;
#[cfg(test)]
#[cfg(feature = "sql")]
mod simulation;
mod space;

pub(crate) use self::agent::SetAgent;
#[cfg(feature = "sql")]
pub use self::publish::DeviceSets;
pub use self::{
    program::{ProgramInstaller, ProgramOrder},
    release::{DeviceTarget, ProgramArchive, files_folder},
};

/// The kind of the rollouts to devices.
pub const DEVICES_KIND: &str = "devices";
