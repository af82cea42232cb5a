//! Stream nodes for flows: a timer, state and time by key, tables, joins of streams, and rotating log files.

mod alarm;
mod batch;
mod changes;
mod counter;
mod cron_timer;
mod cut_lines;
#[cfg(test)]
mod field_tests;
mod fuse;
mod lines_log;
mod live_table;
mod lookup;
mod machine;
mod rules;
mod split;
mod state;
#[cfg(test)]
mod tests;
mod throttle;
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
    registry.register_replaceable::<alarm::Alarm>()?;
    registry.register_replaceable::<batch::Batch>()?;
    registry.register_replaceable::<changes::Changes>()?;
    registry.register_replaceable::<lookup::Lookup>()?;
    registry.register_replaceable::<machine::StateMachine>()?;
    registry.register_replaceable::<rules::Rules>()?;
    registry.register_replaceable::<split::Split>()?;
    registry.register_replaceable::<state::KeyState>()?;
    registry.register_replaceable::<throttle::Throttle>()?;
    registry.register::<JsonLinesLog>()
}
