//! The commands that set up one host and look after it.

pub(crate) mod artifact;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod container;
pub(crate) mod data;
pub(crate) mod deploy;
pub(crate) mod doctor;
pub(crate) mod function;
pub(crate) mod keys;
pub(crate) mod mcp;
pub(crate) mod monitor;
pub(crate) mod upgrade;
