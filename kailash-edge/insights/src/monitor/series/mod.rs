//! Samples of many metrics in bounded memory: exact while they are recent, summed up in ever longer spans with age.
//!
//! ```text
//! key ──> history ──> levels ──> chunks of packed aggregates
//! ```

mod aggregate;
mod bits;
mod chunk;
mod history;
mod key;
mod level;
mod resolution;
mod saved;
mod select;
mod store;

#[cfg(test)]
mod tests;

pub use aggregate::Aggregate;
pub use key::{BadKey, SeriesKey};
pub use select::{Selector, steps};
pub use store::{Refused, SeriesId, Store, StoreSettings, StoreStatus};

/// What the allocator takes beside each piece of memory.
const HEAP: usize = 16;
