//! The time of an item, as [`kailash_core::reading`] reads it.

pub use kailash_core::reading::{StatedTime, read_stated_time, read_time, time_zone, warn_of_repeated_time};
