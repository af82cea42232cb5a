//! The node type `Function`, which calls a deployed function by name.

use kailash_core::{
    Kind, Registry, Result, Value,
    node::{Body, Effect, Inputs, Outputs, Spec, StreamAdapter},
    ports,
};

use super::FunctionsLink;

pub(super) const TYPE_NAME: &str = "Function";

ports! {
    inputs In {
        FUNCTION as Selector: required(Kind::Text, "The name of the function."),
        INPUT as Data: optional(
            Kind::Any,
            "A list of arguments, an object of named arguments, or bytes.",
        ).streaming(),
    }
    outputs Out {
        OUTPUT: new(Kind::Any, "What the function returned.").streaming(),
    }
}

/// Registers the type, whose nodes call the functions behind `link`.
pub(super) fn register(registry: &mut Registry, link: FunctionsLink) -> Result<()> {
    let spec = Spec::new(TYPE_NAME, "code", "Calls a deployed function, on a host that serves it.")
        .ports(In)
        .ports(Out)
        .effect(Effect::Effectful)
        .host_local();
    registry.register_body(spec, move |_| {
        let link = link.clone();
        let body = Body::future(move |mut inputs: Inputs, _| {
            let link = link.clone();
            async move {
                let name = inputs.text(In::FUNCTION)?;
                let input = inputs.take(In::INPUT).unwrap_or(Value::Null);
                Ok(Outputs::one(link.get().await?.invoke(&name, input).await?.output).into())
            }
        });
        Ok(body.with_stream_adapter(StreamAdapter::PerItem))
    })
}
