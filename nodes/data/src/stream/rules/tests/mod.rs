//! Tests `Rules` with tables as people type and change them, and with gaps in values.

mod edits;
mod gaps;
mod typing;

use kailash_core::{Registry, Services, Value, testing::NodeTest};

fn rules_node(config: Value) -> NodeTest {
    let mut registry = Registry::new();
    crate::register(&mut registry).unwrap();
    NodeTest::from_registry(&registry, "Rules", config, &Services::default(), &[]).unwrap()
}

/// Returns the `field` of each item in `items`.
fn column(items: Option<&Value>, field: &str) -> Value {
    let items = items.unwrap().as_list().unwrap();
    items.iter().map(|item| item.get(field).cloned().unwrap_or_default()).collect()
}
