//! What commands share to open things on this machine: documents, journals, configs and data folders.

pub(crate) mod custom_tool;
pub(crate) mod data_folder;
pub(crate) mod executor;
pub(crate) mod file_limit;
pub(crate) mod host_config;
pub(crate) mod journal;
pub(crate) mod load;
pub(crate) mod systemd;
#[cfg(feature = "redis")]
pub(crate) mod telemetry;
