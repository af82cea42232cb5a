//! The commands for every day: creating, running, serving and watching workflows.

pub(crate) mod alarm;
pub(crate) mod alert;
pub(crate) mod apply;
pub(crate) mod flow;
pub(crate) mod new;
pub(crate) mod run;
pub(crate) mod runs;
pub(crate) mod schedule;
pub(crate) mod serve;
pub(crate) mod status;
pub(crate) mod workflow;
