//! The internal node that distinguishes an executed action from a skipped one.

use kailash_core::{
    Kind, Result, Value,
    node::{Body, BuildContext, Input, NodeType, Output, Outputs, Spec},
};
use schemars::JsonSchema;
use serde::Deserialize;

/// Forwards the outputs of an action, or nothing if the action was skipped.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ActionGateNode {}

impl NodeType for ActionGateNode {
    fn spec() -> Spec {
        Spec::new("saga:ran", "logic", "Forwards the outputs of an action unless it was skipped.")
            .inputs([Input::required("outputs", Kind::Any, "The outputs of the action, or null.")])
            .outputs([Output::new("ran", Kind::Map, "The outputs of the action.")])
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|mut inputs, _| {
            Ok(match inputs.value(0)? {
                Value::Null => Outputs::none(1),
                outputs => Outputs::one(outputs),
            }
            .into())
        }))
    }
}
