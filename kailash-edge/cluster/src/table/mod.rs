//! Immutable sorted key-value files: the snapshot format of the replicated state.
//!
//! ```text
//! │ header │ block block block ... │ index │ meta │ footer │
//!            └ entries in order of their keys, then a checksum
//! ```
//! Only the index, which has the first key of each block, stays in memory: about 1 % of the table's size. A checksum
//! covers every byte. A table without a footer is unfinished. The layout follows the sorted string tables of Bigtable
//! (F. Chang et al., OSDI 2006), without levels.

mod block;
mod copy;
mod cursor;
mod layout;
mod merge;
mod read;
#[cfg(test)]
mod tests;
mod write;

pub(crate) use copy::TableCopy;
pub use cursor::Cursor;
pub use merge::{Changes, merge};
pub use read::Table;
pub use write::TableWriter;
