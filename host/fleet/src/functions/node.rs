//! The node type `Function`, which calls a deployed function by name.

use kailash_core::{
    Kind, Registry, Result, Value,
    node::{Body, Effect, Input, Inputs, Output, Outputs, Spec, StreamAdapter},
};

use super::FunctionsLink;

pub(super) const TYPE_NAME: &str = "Function";

/// Registers the type, whose nodes call the functions behind `link`.
pub(super) fn register(registry: &mut Registry, link: FunctionsLink) -> Result<()> {
    let spec = Spec::new(TYPE_NAME, "code", "Calls a deployed function, on a host that serves it.")
        .inputs([
            Input::required("function", Kind::Text, "The name of the function."),
            Input::optional(
                "input",
                Kind::Any,
                "A list of arguments, an object of named arguments, or bytes.",
            )
            .streaming(),
        ])
        .outputs([Output::new("output", Kind::Any, "What the function returned.").streaming()])
        .effect(Effect::Effectful)
        .host_local();
    registry.register_body(spec, move |_| {
        let link = link.clone();
        let body = Body::future(move |mut inputs: Inputs, _| {
            let link = link.clone();
            async move {
                let name = inputs.text(0)?;
                let input = inputs.take(1).unwrap_or(Value::Null);
                Ok(Outputs::one(link.get().await?.invoke(&name, input).await?.output).into())
            }
        });
        Ok(body.with_stream_adapter(StreamAdapter::PerItem))
    })
}
