//! Former names of public items, so that existing programs still compile.

#[deprecated(since = "0.2.0", note = "renamed to `JournalStorage`")]
pub use super::JournalStorage as JournalPlace;
