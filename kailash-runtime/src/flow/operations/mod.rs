//! What starts, changes, inspects or moves a part.

mod advice;
pub(super) mod change;
pub(super) mod health_log;
pub(super) mod inspection;
#[cfg(feature = "isolated")]
pub(super) mod isolated;
#[doc(hidden)]
pub mod recording;
pub(super) mod runtime;
pub mod standby;
mod video;
mod warmup;
