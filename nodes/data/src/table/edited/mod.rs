//! What all tables that people edit share: rules, lookups, registers, holidays and the instances of sub-flows.

mod file;
mod instances;
mod names;

pub use file::read_settled;
pub(crate) use file::{DEFAULT_SETTLE, EditedFile, FileState};
pub(crate) use instances::read_instances;
pub(crate) use names::is_slip;
pub use names::{plain_name, trim_cell};
