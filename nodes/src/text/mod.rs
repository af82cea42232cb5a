//! Nodes that render and split text.

mod split;
mod template;
mod text_splitter;

use kailash_core::{Registry, Result};
pub use template::Template;
pub use text_splitter::TextSplitter;

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<Template>()?;
    registry.register::<TextSplitter>()
}
