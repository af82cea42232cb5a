//! Opens the source of a node outside a flow, so that a test can pull it directly.

use kailash_core::{
    Registry, Result, Services, Value,
    node::{BuildContext, Context, Inputs, NodeType, Source, Streaming},
    validate::Nesting,
};
use kailash_nodes_kit::testing;

/// Creates the context of a run with one node.
pub(in crate::http) fn context() -> Context {
    testing::context(7)
}

/// Opens the source of a node of type `T`, with all inputs taken from `config`.
pub(in crate::http) fn source<T: NodeType>(config: &Value, cx: &Context) -> Result<Box<dyn Source>> {
    let mut registry = Registry::new();
    registry.register::<T>()?;
    let node = registry.get(T::spec().name)?;
    let node = node.configure(config.as_map().unwrap(), &registry, &Nesting::default());
    let node = node.map_err(kailash_core::validate::Issues)?;
    let configured = node.inputs.iter();
    let ports = node.ports.inputs.iter();
    let inputs: Inputs =
        configured.zip(ports).map(|(configured, port)| configured.clone().or(port.default.clone())).collect();
    let services = Services::default();
    let body = node.build(&BuildContext { services: &services, node: &"node".into(), inputs: &[] })?;
    match body.streaming {
        Some(Streaming::Source(factory)) => factory.open(inputs, cx),
        _ => panic!("the node is not a source"),
    }
}
