//! What commands share to reach a running host or a Redis broker.

pub(crate) mod attachments;
#[cfg(feature = "redis")]
pub(crate) mod broker;
pub(crate) mod flows;
pub(crate) mod remote;
