//! A device inside your program, under the names that FlowMason Edge uses.
//!
//! ```text
//! EdgeConfig ──fields──> host Config ──> Host with a Device <── EdgeRuntime
//! ```

mod config;
pub mod fields;
mod progress;
mod runtime;
mod status;

pub use config::EdgeConfig;
pub use progress::RunProgress;
pub use runtime::EdgeRuntime;
pub use status::RuntimeStatus;
#[cfg(feature = "http")]
pub use status::cached_models;
