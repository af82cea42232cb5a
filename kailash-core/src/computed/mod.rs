//! Values that a config of format 2.0 computes in place, between `{{` and `}}`.
//!
//! ```text
//! config ──expand──┬─ tags that read only `vars` ──> their values, before the node type sees the config
//!                  └─ tags that read the item ─────> ComputedInputs, evaluated before each call
//!
//! item ──> compute the inputs ──> check them by their roles ──> the node's body ──> with `into`: the item with the answer
//! ```

mod body;
mod config;
mod escaping;
mod guarded;
mod inputs;
mod scope;
mod syntax;
mod tags;
#[cfg(test)]
mod tests;
mod value;

pub(crate) use self::{
    body::{CallSetup, wrap_body},
    config::{ExpandedConfig, bind_var, escape_config, escape_data, mentions},
    guarded::GuardedInputs,
    inputs::{ComputedInputs, IncomingNames},
};
pub use self::{inputs::item_with_answer, scope::INNER_NODE, syntax::TextSyntax};

/// The name of the whole item in expressions, and of the port that carries it.
pub(crate) const ITEM: &str = "item";
