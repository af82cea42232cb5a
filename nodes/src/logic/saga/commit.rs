//! The internal node after the last step of a saga. Once it has run, an interruption compensates nothing.

use kailash_core::{
    Result,
    node::{Body, BuildContext, NodeType, Outputs, Spec},
};
use schemars::JsonSchema;
use serde::Deserialize;

/// Does nothing. An interruption fails it like any action that has not begun, so that the last step is compensated too.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CommitNode {}

impl NodeType for CommitNode {
    fn spec() -> Spec {
        Spec::new("saga:commit", "logic", "Marks that all steps of a saga stay in effect.")
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|_, _| Ok(Outputs::default().into())))
    }
}
