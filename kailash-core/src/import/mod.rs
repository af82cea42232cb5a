//! Import of documents of the Kailash SDK for Python: their nodes become nodes of Kailash with explicit options.
//!
//! ```text
//! document (export, builder) ──translate──> the same document in Kailash's own terms ──validate──> Workflow
//! ```
//!
//! [`translate`] runs before a document is validated. Documents in Kailash's own form (with `format`) are not
//! translated: their defaults are Kailash's. A node type states beside its config how the SDK configures it:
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
//!             // the SDK's key or input, and ours
//!             .rename("auth_token", "token")
//!             // accepted at the SDK's default; another value is refused with the reason
//!             .only("log_requests", false, "the host's log filter decides what is logged")
//!             // keys that change no result, whatever their value
//!             .without_effect(&["log_level"])
//!             // options that make the node behave as in the SDK, unless the document sets them
//!             .set("raise_for_status", true)
//!     }
//! }
//! ```
//!
//! What depends on other values goes into [`SdkNode::rewrite`], which can also make the node one of another type. A key that none of this names stays as it is, so that
//! the type itself accepts or refuses it. If the SDK has several types where Kailash has one (`AsyncMergeNode`), the
//! others are aliases in the spec, and `type_name` tells them apart.
//!
//! The SDK ignores a connection to an input that a node does not have, but runs the node behind it. Such a connection to a
//! node that acts on the world, or reads it, is kept for its order. [`SdkNode::primary`] names the input that takes it instead.
//!
//! What translation changed is recorded in the `extra` of the node, under `$sdk`. [`write`](crate::format::write) uses
//! this record to restore what the SDK wrote.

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
    RECORD, is_added, is_record, is_sequential, sdk_form, sdk_input, sdk_type, sets_order,
};
