//! A running part: the nodes of a flow that run in this process, their wiring, and the handles to them.

pub(super) mod flow_change;
pub(super) mod handle;
pub(super) mod monitoring;
mod routing;
mod rows;
pub(super) mod wiring;
