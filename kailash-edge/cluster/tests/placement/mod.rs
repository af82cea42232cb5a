//! The placer and the allocation policies.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod batch;
mod pool;
mod properties;
mod rules;
mod scores;
mod support;
