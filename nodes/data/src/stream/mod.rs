//! Stream nodes for flows: a timer, a counter, time-based joins of streams, and rotating log files.

mod counter;
mod cut_lines;
mod fuse;
mod lines_log;
mod timer;

pub use counter::Counter;
pub use fuse::Fuse;
use kailash_core::{Registry, Result};
pub use lines_log::JsonLinesLog;
pub use timer::Timer;

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<Timer>()?;
    registry.register::<Counter>()?;
    registry.register::<Fuse>()?;
    registry.register::<JsonLinesLog>()
}
