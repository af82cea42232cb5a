//! The links that carry items between nodes, in one process or between processes.

pub(super) mod batch_sizer;
pub(super) mod cycle_termination;
pub(super) mod delivery;
pub(super) mod extent;
pub(super) mod lag;
pub(super) mod lifecycle;
pub(super) mod link_gauge;
pub(super) mod local_end;
pub(super) mod memory_link;
pub(super) mod memory_receiver;
pub(super) mod partitioning;
pub(super) mod remote;
pub(super) mod replica_order;
pub(super) mod routed_links;
