//! An in-memory time series store with a fixed budget. Recent samples are exact, and older ones are downsampled.
//!
//! ```text
//! key ──> history ──> levels ──> chunks of packed aggregates
//! ```

mod aggregate;
mod bits;
mod chunk;
mod encoding;
mod history;
mod key;
mod level;
mod resolution;
mod select;
mod store;

#[cfg(test)]
mod tests;

pub use aggregate::Aggregate;
pub use key::{BadKey, SeriesKey};
pub use select::{Selector, steps};
pub use store::{RecordError, SeriesId, Store, StoreSettings, StoreStatus};

/// Allocator overhead per allocation, in bytes.
const ALLOCATION_OVERHEAD: usize = 16;
