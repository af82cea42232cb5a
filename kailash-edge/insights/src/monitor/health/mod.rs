//! How each edge is, from what its series say.

mod flapping;
mod machine;

pub use machine::{HealthSettings, HealthStatus, Machine};
