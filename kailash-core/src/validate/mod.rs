//! Workflow validation. It reports all problems at once, each with a location, a stable code and a hint.

mod connections;
mod constants;
mod cycles;
mod default_ports;
mod function_types;
#[cfg(test)]
mod input_tests;
mod inputs;
mod issue;
mod nesting;
mod outputs;
mod secrets;
mod signal_links;
#[cfg(test)]
mod tests;
mod validator;

pub use connections::MISSPELT_INPUT;
pub use issue::{Issue, Issues, Severity};
pub use nesting::Nesting;
pub(crate) use validator::{MAX_ID_BYTES, validate};
