//! What survives a crash: samples as they come, and every series in turn as a whole.
//!
//! ```text
//! flush:  samples since the last flush │ the next few series, whole │ alerts and settings if they changed
//!          └──────── ... one round: every series was written once ... ────────┘ ──> what is before the round can go
//! ```
//! Series are written as fast as samples come, so that the log stays within a few times the store, and a quiet host
//! writes nothing. Any part of the log that begins before a whole round restores everything: a series replaces what was
//! known of it, samples are added.

mod entry;
mod kept;
mod replay;
mod writer;

#[cfg(test)]
mod tests;

pub use kept::{Kept, Opened};
pub use replay::{NotRead, Replay};
pub use writer::Flush;

pub(crate) use replay::CLOCK_IS_SET;
pub(super) use writer::Journal;
