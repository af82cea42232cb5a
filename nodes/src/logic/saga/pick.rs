//! The internal node that resolves dot paths in step inputs, so that a bad path fails that step.

use kailash_core::{
    Error, Kind, Path, Result, Text,
    node::{Body, BuildContext, Input, NodeType, Output, Outputs, Ports, Setup, Spec},
};
use schemars::JsonSchema;
use serde::Deserialize;

/// Outputs the value at a dot path of each input. An absent input produces no output.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PickNode {
    /// The input names, each with its dot path.
    picks: Vec<(String, Vec<String>)>,
}

impl NodeType for PickNode {
    fn spec() -> Spec {
        Spec::new("saga:pick", "logic", "Resolves dot paths in the inputs of a step.")
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let names = || self.picks.iter().map(|(name, _)| name);
        setup.ports = Ports {
            inputs: names().map(|name| Input::optional(name, Kind::Any, "")).collect(),
            outputs: names().map(|name| Output::new(name, Kind::Any, "")).collect(),
            open_inputs: false,
        };
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let picks = self.picks.iter();
        let picks: Vec<(Text, Path)> = picks
            .map(|(name, path)| (Text::from(name), Path::new(path.iter().map(String::as_str))))
            .collect();
        Ok(Body::inline(move |mut inputs, _| {
            let mut outputs = Outputs::none(picks.len());
            for (index, (name, path)) in picks.iter().enumerate() {
                let Some(value) = inputs.take(index) else { continue };
                let value = path.resolve(&value).map_err(|segment| {
                    let message = format!("the value for `{name}` has no `{segment}` in path `{path}`");
                    Error::missing("connection.path", message)
                        .with_hint("check that the earlier step outputs a value at this path")
                })?;
                outputs.set(index, value);
            }
            Ok(outputs.into())
        }))
    }
}
