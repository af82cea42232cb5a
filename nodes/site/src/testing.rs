//! Builds the nodes of this family for tests, and pulls from them as a flow does.

use kailash_core::{
    Map, Registry, Result, Services, Value,
    node::{Source, Whole},
    testing::NodeTest,
};
use kailash_nodes_kit::{
    field::Field,
    testing::{FlowOutput, flow_context},
};
use kailash_test_support::wait::Wait;

pub(crate) fn services() -> Services {
    crate::add_services(Services::builder()).unwrap().build()
}

pub(crate) fn node_with(services: &Services, type_name: &str, config: Value) -> Result<NodeTest> {
    let mut registry = Registry::new();
    crate::register(&mut registry).unwrap();
    NodeTest::from_registry(&registry, type_name, config, services, &[])
}

pub(crate) fn node(type_name: &str, config: Value) -> NodeTest {
    node_with(&services(), type_name, config).unwrap()
}

/// Calls `writer` with `inputs` as a flow does.
pub(crate) async fn write_in_flow(writer: &NodeTest, inputs: Value) -> Result<()> {
    let Some(Whole::Future(body)) = &writer.body().whole else { panic!("a writer is asynchronous") };
    body.run(writer.inputs(inputs)?, flow_context()).await.map(drop)
}

pub(crate) struct OpenSource {
    source: Box<dyn Source>,
    pub(crate) out: FlowOutput,
}

impl OpenSource {
    pub(crate) fn new(node: &NodeTest) -> Self {
        Self { source: node.source(&flow_context()).unwrap(), out: FlowOutput::default() }
    }

    pub(crate) async fn pull(&mut self) -> Result<()> {
        self.source.pull(&flow_context(), &mut self.out).await.map(drop)
    }

    /// Pulls until there are `count` items, and takes the `fields` of each.
    pub(crate) async fn take(&mut self, count: usize, fields: &[&str]) -> Value {
        let wait = Wait::new("items").every_ms(0);
        while self.out.items.len() < count {
            self.pull().await.unwrap();
            wait.pause(&self.out.failed).await;
        }
        select(&self.out.items.drain(..count).collect(), fields)
    }

    /// Pulls until the source fails, and returns the code.
    pub(crate) async fn failure(&mut self) -> String {
        Wait::new("a failure").some(async || Some(self.pull().await.err()?.code().to_owned())).await
    }
}

/// Returns the `fields` of each of `items`, all in one list.
pub(crate) fn select(items: &Value, fields: &[&str]) -> Value {
    let items = items.as_list().unwrap().iter();
    items.flat_map(|item| fields.iter().map(|field| Field::new(field).get(item).unwrap())).collect()
}

/// Returns `config` with the entries of `more`.
pub(crate) fn merged(config: &Value, more: &Value) -> Value {
    let entries = config.as_map().into_iter().chain(more.as_map()).flatten();
    entries.map(|(key, value)| (key.clone(), value.clone())).collect::<Map>().into()
}
