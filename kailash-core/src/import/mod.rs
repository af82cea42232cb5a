//! Imports documents of the Kailash SDK for Python by translating their nodes into native nodes with explicit options.
//!
//! ```text
//! document (export, builder) ──translate──> equivalent document with native nodes ──validate──> Workflow
//! ```
//!
//! [`translate`] runs before a document is validated. Native documents (with `format`) are not translated and use
//! Kailash's defaults. A node type declares, next to its config, how the SDK configures it:
//!
//! ```
//! use kailash_core::import::SdkNode;
//! # use kailash_core::{Result, node::{Body, BuildContext, NodeType, Outputs, Spec}};
//! # #[derive(serde::Deserialize, schemars::JsonSchema)]
//! # struct Request {}
//!
//! impl NodeType for Request {
//! #   fn spec() -> Spec { Spec::new("Request", "http", "Sends a request.") }
//! #   fn build(&self, _: &BuildContext<'_>) -> Result<Body> { Ok(Body::inline(|_, _| Ok(Outputs::one(1).into()))) }
//!     fn sdk(_type_name: &str) -> SdkNode {
//!         SdkNode::new()
//!             // the SDK's name of a key or input, and the native name
//!             .rename("auth_token", "token")
//!             // accepted at the SDK's default; any other value is rejected with the reason
//!             .only("log_requests", false, "the host's log filter decides what is logged")
//!             // keys that never affect the result
//!             .without_effect(&["log_level"])
//!             // options that make the node behave as in the SDK, unless the document sets them
//!             .set("raise_for_status", true)
//!     }
//! }
//! ```
//!
//! Rules that depend on other values belong in [`SdkNode::rewrite`], which can also change the type of the node. A key
//! that no rule names is unchanged if the type knows it, and otherwise dropped with a warning, because the SDK ignores
//! it. If several SDK types map to one native type (`AsyncMergeNode`), the others are aliases in the spec, and
//! `type_name` distinguishes them.
//!
//! The SDK ignores a connection to an input that a node does not have, but still runs the node after the source. If the
//! node has side effects or reads external state, such a connection is retained as an ordering constraint.
//! [`SdkNode::primary`] names an input that receives the value instead.
//!
//! Translation records its changes in the `extra` of the node, under `$sdk`. [`write`](crate::format::write) uses this
//! record to restore the SDK's original.

mod cycle_state;
mod inputs;
mod node_record;
mod run_params;
mod sdk_config;
mod sdk_node;
mod shared_context;
mod translate;

#[cfg(test)]
mod tests;

pub use sdk_config::SdkConfig;
pub use sdk_node::SdkNode;
pub use translate::translate;

pub(crate) use node_record::{
    SDK_RECORD, is_added, is_record, is_sequential, restore_sdk_config, sdk_input, sdk_type, sets_order,
};
