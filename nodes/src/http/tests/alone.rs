//! The source of a node by itself, to be pulled by hand.

use kailash_core::{
    Registry, Result, Services, Value,
    node::{BuildContext, Context, Inputs, NodeType, Source, Streaming},
    validate::Nesting,
};

/// The context of a run with one node.
pub(in crate::http) fn context() -> Context {
    crate::testing::context(7)
}

/// The source of a node of type `T`, whose inputs all come from `config`.
pub(in crate::http) fn source<T: NodeType>(config: &Value, cx: &Context) -> Result<Box<dyn Source>> {
    let mut registry = Registry::new();
    registry.register::<T>()?;
    let node = registry.get(T::spec().name)?;
    let node = node.configure(config.as_map().unwrap(), &registry, &Nesting::default());
    let node = node.map_err(kailash_core::validate::Issues)?;
    let (given, ports) = (node.inputs.iter(), node.ports.inputs.iter());
    let inputs: Inputs =
        given.zip(ports).map(|(given, port)| given.clone().or(port.default.clone())).collect();
    let services = Services::default();
    let body = node.build(&BuildContext { services: &services, node: &"node".into(), inputs: &[] })?;
    match body.streaming {
        Some(Streaming::Source(factory)) => factory.open(inputs, cx),
        _ => panic!("the node is no source"),
    }
}
