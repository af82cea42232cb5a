//! Test helpers for vision nodes: example files, and pulling from a source directly.

use async_trait::async_trait;
use kailash_core::{
    Result, Services, Value, from_value,
    node::{Emit, Item, Progress, Source},
};
use kailash_nodes_kit::{policy::NodePolicy, testing::context};

/// Returns the path of a file in `examples/data/vision`.
pub(super) fn example(name: &str) -> String {
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/data/vision/").to_owned() + name
}

/// Returns services with the policy of `settings`, which are the keys of `[nodes]`.
pub(super) fn with_policy(settings: &Value) -> Services {
    let policy = NodePolicy::new(&from_value(settings).unwrap(), None).unwrap();
    Services::builder().with(policy).unwrap().build()
}

/// Pulls from `source` until it has emitted `count` items or ends.
pub(super) async fn pull(source: &mut dyn Source, count: usize) -> Result<Vec<Item>> {
    let cx = context(1);
    let mut collector = ItemCollector(Vec::new());
    while collector.0.len() < count && source.pull(&cx, &mut collector).await? == Progress::More {}
    Ok(collector.0)
}

struct ItemCollector(Vec<Item>);

#[async_trait]
impl Emit for ItemCollector {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        self.0.extend(items);
        Ok(())
    }
}
