//! The `BatchProcessor` node: splits a list into batches, for example for a `ForEach`.

use kailash_core::{
    Error, ErrorKind, Kind, Path, Result, Retry, Text, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
    reading::key_text,
    validate::Issue,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Splits a list into batches.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BatchProcessor {
    /// The maximum number of items per batch.
    batch_size: usize,
    /// The batching strategy.
    strategy: Strategy,
    /// For strategy `by_key`: the field or dot path that items are grouped by.
    #[schemars(transform = Role::Data)]
    key_field: Option<String>,
    /// For strategy `by_bytes`: the maximum JSON size of the items of a batch, in bytes.
    max_bytes: Option<usize>,
}

/// The batching strategy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Strategy {
    /// Consecutive items, `batch_size` per batch.
    #[default]
    Sequential,
    /// Items with the same `key_field`, up to `batch_size` per batch. Keys are ordered by first occurrence.
    ByKey,
    /// Consecutive items, up to `max_bytes` and `batch_size` per batch.
    ByBytes,
}

impl Default for BatchProcessor {
    fn default() -> Self {
        Self { batch_size: 100, strategy: Strategy::default(), key_field: None, max_bytes: None }
    }
}

ports! {
    inputs In {
        ITEMS as Data: required(Kind::List, "The items."),
    }
    outputs Out {
        BATCHES: new(Kind::List, "The batches: lists of items."),
        BATCH_COUNT: new(Kind::Int, "The number of batches."),
        ITEM_COUNT: new(Kind::Int, "The number of items."),
    }
}

impl NodeType for BatchProcessor {
    fn spec() -> Spec {
        Spec::new("BatchProcessor", "operations", "Splits a list into batches.").ports(In).ports(Out)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(crate::sdk::batch_processor)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let mut report = |field: &str, message: &str| {
            setup.issues.push(Issue::error("batch.config", message).at(format!("config.{field}")));
        };
        if self.batch_size == 0 {
            report("batch_size", "batch_size must be at least 1");
        }
        match (self.strategy, &self.key_field) {
            (Strategy::ByKey, None) => report("key_field", "strategy `by_key` needs `key_field`"),
            (Strategy::Sequential | Strategy::ByBytes, Some(_)) => {
                report("key_field", "`key_field` is for strategy `by_key` only");
            }
            _ => {}
        }
        match (self.strategy, self.max_bytes) {
            (Strategy::ByBytes, None | Some(0)) => {
                report("max_bytes", "strategy `by_bytes` needs `max_bytes` above 0");
            }
            (Strategy::Sequential | Strategy::ByKey, Some(_)) => {
                report("max_bytes", "`max_bytes` is for strategy `by_bytes` only");
            }
            _ => {}
        }
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let this = self.clone();
        Ok(Body::compute(move |mut inputs: Inputs, cx: &Context| {
            let items = inputs.list(In::ITEMS)?;
            let count = items.len();
            let batches = match this.strategy {
                Strategy::Sequential => split_in_order(items, this.batch_size, |_, _| Ok(false), cx)?,
                Strategy::ByKey => this.by_key(items, cx)?,
                Strategy::ByBytes => this.by_bytes(items, cx)?,
            };
            let outputs = Outputs::of([
                (Out::BATCH_COUNT, batches.len().into()),
                (Out::ITEM_COUNT, count.into()),
                (Out::BATCHES, batches.into_iter().map(Value::list).collect()),
            ]);
            Ok(outputs.into())
        }))
    }
}

/// Splits `items` into consecutive batches of up to `max_items`. `is_full` receives each item and its index, and can
/// end a batch early.
fn split_in_order(
    items: Vec<Value>,
    max_items: usize,
    mut is_full: impl FnMut(usize, &Value) -> Result<bool>,
    cx: &Context,
) -> Result<Vec<Vec<Value>>> {
    let mut batches: Vec<Vec<Value>> = Vec::new();
    for (index, item) in items.into_iter().enumerate() {
        if index % 1024 == 0 {
            cx.check()?;
        }
        let full = is_full(index, &item)?;
        match batches.last_mut() {
            Some(batch) if batch.len() < max_items && !full => batch.push(item),
            _ => batches.push(vec![item]),
        }
    }
    Ok(batches)
}

impl BatchProcessor {
    fn by_bytes(&self, items: Vec<Value>, cx: &Context) -> Result<Vec<Vec<Value>>> {
        let max_bytes = self.max_bytes.unwrap_or(usize::MAX);
        let mut bytes = 0_usize;
        let mut count = 0_usize;
        let is_full = |index: usize, item: &Value| {
            let item_bytes = item.to_json().map_err(|error| error.at(format!("items[{index}]")))?.len();
            if item_bytes > max_bytes {
                let message = format!("an item has {item_bytes} bytes, more than the limit of {max_bytes}");
                return Err(Error::new(ErrorKind::Limit, "batch.too_large", message)
                    .with_retry(Retry::Never)
                    .at(format!("items[{index}]"))
                    .with_hint("raise `max_bytes`"));
            }
            let full = bytes + item_bytes > max_bytes || count == self.batch_size;
            (bytes, count) = if full { (item_bytes, 1) } else { (bytes + item_bytes, count + 1) };
            Ok(full)
        };
        split_in_order(items, self.batch_size, is_full, cx)
    }

    fn by_key(&self, items: Vec<Value>, cx: &Context) -> Result<Vec<Vec<Value>>> {
        let field = self.key_field.as_deref().unwrap_or_default();
        let mut groups: std::collections::HashMap<Text, usize> = std::collections::HashMap::new();
        let mut grouped: Vec<Vec<Value>> = Vec::new();
        for (index, item) in items.into_iter().enumerate() {
            if index % 1024 == 0 {
                cx.check()?;
            }
            let key = match item.get(field) {
                Some(key) => Some(key.clone()),
                None => Path::parse(field).resolve(&item).ok(),
            };
            let key = key.ok_or_else(|| {
                Error::missing("batch.key", format!("an item has no `{field}`")).at(format!("items[{index}]"))
            })?;
            let key = Text::from(key_text(&key).map_err(|error| error.at(format!("items[{index}]")))?);
            let group = *groups.entry(key).or_insert_with(|| {
                grouped.push(Vec::new());
                grouped.len() - 1
            });
            grouped[group].push(item);
        }
        let mut batches = Vec::with_capacity(grouped.len());
        for group in grouped {
            batches.extend(split_in_order(group, self.batch_size, |_, _| Ok(false), cx)?);
        }
        Ok(batches)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Map, Services, testing::NodeTest, value};

    use super::*;

    async fn run(config: Value, items: Value) -> Result<Map> {
        NodeTest::new::<BatchProcessor>(config, &Services::default())?.run(value!({"items": items})).await
    }

    async fn batches(config: Value, items: Value) -> Value {
        run(config, items).await.unwrap().get("batches").cloned().unwrap()
    }

    #[tokio::test]
    async fn sequential_strategy_keeps_item_order() {
        let outputs = run(value!({"batch_size": 2}), value!([1, 2, 3, 4, 5])).await.unwrap();
        let expected = value!({"batches": [[1, 2], [3, 4], [5]], "batch_count": 3, "item_count": 5});
        assert_eq!(Value::from(outputs), expected);
        let none = value!({"batches": [], "batch_count": 0, "item_count": 0});
        assert_eq!(Value::from(run(value!({}), value!([])).await.unwrap()), none);
        let array = Value::from(kailash_core::Array::from(vec![1.0_f64, 2.0, 3.0]));
        assert_eq!(batches(value!({"batch_size": 2}), array).await, value!([[1.0, 2.0], [3.0]]));
    }

    #[tokio::test]
    async fn by_key_groups_items_up_to_the_batch_size() {
        let config = value!({"strategy": "by_key", "key_field": "at.site", "batch_size": 2});
        let item = |site: Value, n: i64| value!({"at": {"site": site}, "n": n});
        let a = |n| item(value!("a"), n);
        let b = |n| item(value!(1), n);
        let items = value!([(a(1)), (b(2)), (a(3)), (a(4)), (item(value!("1"), 5))]);
        let expected = value!([[(a(1)), (a(3))], [(a(4))], [(b(2)), (item(value!("1"), 5))]]);
        assert_eq!(batches(config.clone(), items).await, expected);
        let error = run(config, value!([(a(1)), {"at": 1}])).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("batch.key", Some("items[1]")));
    }

    #[tokio::test]
    async fn by_bytes_respects_both_limits() {
        let config = value!({"strategy": "by_bytes", "max_bytes": 10, "batch_size": 3});
        let items = value!(["aaaa", "bb", "c", 1, 2, 3, 4]);
        let expected = value!([["aaaa", "bb"], ["c", 1, 2], [3, 4]]);
        assert_eq!(batches(config.clone(), items).await, expected);
        let error = run(config, value!([1, "a text that is too long"])).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("batch.too_large", Some("items[1]")));
    }

    #[test]
    fn invalid_config_is_rejected() {
        for config in [
            value!({"batch_size": 0}),
            value!({"strategy": "by_key"}),
            value!({"strategy": "by_bytes"}),
            value!({"strategy": "by_bytes", "max_bytes": 0}),
            value!({"key_field": "a"}),
            value!({"max_bytes": 5}),
        ] {
            let error = NodeTest::new::<BatchProcessor>(config, &Services::default()).err().unwrap();
            assert!(error.message().contains("[batch.config]"), "{error}");
        }
    }
}
