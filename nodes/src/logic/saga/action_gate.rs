//! The internal node that distinguishes an executed action from a skipped one.

use kailash_core::{
    Kind, Result, Value,
    node::{Body, BuildContext, NodeType, Outputs, Spec},
    ports,
};
use schemars::JsonSchema;
use serde::Deserialize;

/// Forwards the outputs of an action, or nothing if the action was skipped.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ActionGateNode {}

ports! {
    inputs In {
        OUTPUTS as Data: required(Kind::Any, "The outputs of the action, or null."),
    }
    outputs Out {
        RAN: new(Kind::Map, "The outputs of the action."),
    }
}

impl NodeType for ActionGateNode {
    fn spec() -> Spec {
        Spec::new("saga:ran", "logic", "Forwards the outputs of an action unless it was skipped.")
            .ports(In)
            .ports(Out)
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|mut inputs, _| {
            Ok(match inputs.value(In::OUTPUTS)? {
                Value::Null => Outputs::none(Out::LEN),
                outputs => Outputs::one(outputs),
            }
            .into())
        }))
    }
}
