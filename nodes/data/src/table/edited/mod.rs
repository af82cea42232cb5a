//! What all tables that people edit share: rules, lookups, registers and holidays.

mod file;
mod names;

pub use file::read_settled;
pub(crate) use file::{DEFAULT_SETTLE, EditedFile, FileState};
pub(crate) use names::is_slip;
pub use names::{plain_name, trim_cell};
