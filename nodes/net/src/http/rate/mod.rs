//! The `RateLimitedAPI` node and the rate limits that all runs of a host share.

mod api;
mod limiter;
mod limits;
#[cfg(test)]
mod tests;

pub use api::RateLimitedApi;
pub use limiter::Strategy;
pub use limits::RateLimits;
pub(super) use limits::{RATE_LIMITED, RateLimitGate};
