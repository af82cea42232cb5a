//! What the families that send and receive messages have in common.

mod format;
mod invalid;
mod shared;
mod stage;

pub use format::MessageFormat;
pub(crate) use format::write;
pub(crate) use invalid::{log_skipped, text_or_bytes};
pub(crate) use shared::{Borrowed, Share, Shared};
pub(crate) use stage::{Publisher, Publishing, Refusal, given};
