//! `Counter`: adds to each item the number of items so far that have its key.

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Retry, Text, Value,
    node::{
        Body, BuildContext, Context, Emit, Inputs, Item, KeyState, KeyedState, NodeType, Outcome, Outputs,
        Role, Setup, Spec, Stage, StageState, StateSpec, is_runtime_entry,
    },
    ports,
};
use kailash_nodes_kit::{
    field::{CANCEL_CHECK_ITEMS, Field, UnseenFields, at_item},
    key::KeyEntries,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::keyed::field_is_taken;

/// Emits each item with the running count of its key. Behind a durable link, the counts survive crashes and moves.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Counter {
    /// The field or dot path whose values are counted separately. Items that lack it share the key null. If omitted, all
    /// items share one count.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    key: Option<String>,
    /// The name of the field that receives the count, and replaces one of that name. If omitted, it is `count`, and an
    /// item fails that has such a field.
    #[serde(default)]
    #[schemars(transform = Role::Data, extend("default" = DEFAULT_FIELD))]
    field: Option<Text>,
    /// The maximum number of different keys. An item with a further key fails.
    #[serde(default = "default_max_keys")]
    max_keys: usize,
}

const DEFAULT_FIELD: &str = "count";

fn default_max_keys() -> usize {
    1_000_000
}

/// The field that holds an item which is not a map.
const VALUE_FIELD: &str = "value";

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        COUNTS: new(
            Kind::List,
            "Each item with its count, from 1. An item that is not a map becomes a map with the field `value`.",
        ).streaming(),
    }
}

impl NodeType for Counter {
    fn spec() -> Spec {
        Spec::new("Counter", "stream", "Adds to each item the running count of its key.")
            .ports(In)
            .ports(Out)
            .state(StateSpec::new(&[""]).by_key("key"))
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        if matches!(self.field.as_deref(), Some("" | VALUE_FIELD)) {
            let message =
                format!("`field` cannot be empty or `{VALUE_FIELD}`, which holds items that are not maps");
            return Err(Error::invalid("counter.field", message).at("field").with_hint("field: count"));
        }
        if self.key.as_deref() == Some("") {
            let error = Error::invalid("counter.field", "`key` cannot be empty").at("key");
            return Err(error.with_hint("remove `key` to count all items together"));
        }
        if self.max_keys == 0 {
            return Err(Error::invalid("config.limit", "`max_keys` must be at least 1").at("max_keys"));
        }
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let for_lists = self.clone();
        let for_streams = self.clone();
        let count_list = move |mut inputs: Inputs, cx: &Context| {
            let mut counter = CounterStage::new(&for_lists);
            counter.counts.join_budget(cx);
            let values = inputs.list(In::DATA)?;
            if let Some(key) = &counter.key {
                key.check_present(&values, cx)?;
            }
            let mut counted = Vec::with_capacity(values.len());
            for (index, value) in values.into_iter().enumerate() {
                if index % CANCEL_CHECK_ITEMS == 0 {
                    cx.check()?;
                }
                let count = counter.increment(&value).map_err(|error| at_item(error, index))?;
                counted.push(counter.with_count(value, count));
            }
            Ok(Outcome::Done(Outputs::one(counted)))
        };
        let stage = move |_: Inputs, _: &Context| -> Result<Box<dyn Stage>> {
            Ok(Box::new(CounterStage::new(&for_streams)))
        };
        Ok(Body::compute(count_list).with_stage(stage))
    }
}

struct CounterStage {
    key: Option<Field>,
    field: Option<Text>,
    max_keys: usize,
    unseen: UnseenFields,
    counts: KeyEntries,
}

impl CounterStage {
    fn new(config: &Counter) -> Self {
        let key = config.key.as_deref().map(Field::new);
        let unseen = UnseenFields::new(key.iter().cloned());
        Self {
            key,
            field: config.field.clone(),
            max_keys: config.max_keys,
            unseen,
            counts: KeyEntries::default(),
        }
    }

    /// Counts `item`, and returns the new count of its key.
    fn increment(&mut self, item: &Value) -> Result<u64> {
        if self.field.is_none() && item.get(DEFAULT_FIELD).is_some_and(|own| !own.is_null()) {
            return Err(field_is_taken("the item", DEFAULT_FIELD)
                .with_hint("set `field` to another name, or to `count` to replace it"));
        }

        let key = self.counts.claim(&self.key.as_ref().and_then(|key| key.get(item)).unwrap_or_default())?;
        let previous = self.counts.state.get(&key).and_then(Value::as_u64);
        if previous.is_none() && self.counts.count() >= self.max_keys {
            let message = format!("there are more than {} keys", self.max_keys);
            let error = Error::new(ErrorKind::Limit, "counter.keys", message).with_retry(Retry::Never);
            return Err(error.with_hint("count by a field with fewer values, or raise `max_keys`"));
        }
        if previous.is_none() {
            self.counts.check_room(&key, &Value::Int(1))?;
        }

        let count = previous.unwrap_or(0).saturating_add(1);
        self.counts.set(key, count);
        Ok(count)
    }

    fn with_count(&self, item: Value, count: u64) -> Value {
        let mut fields =
            item.into_map().unwrap_or_else(|other| Map::from_iter([(VALUE_FIELD.into(), other)]));
        fields.insert(self.field.clone().unwrap_or_else(|| DEFAULT_FIELD.into()), count);
        fields.into()
    }
}

impl KeyedState for CounterStage {
    fn for_each_key(&self, visit: &mut dyn FnMut(Value)) {
        let names = self.counts.state.iter().map(|(name, _)| name).filter(|name| !is_runtime_entry(name));
        names.filter_map(|name| Value::from_json(name).ok()).for_each(visit);
    }

    fn describe(&self, key: &Value) -> Option<KeyState> {
        let count = self.counts.state.get(&self.counts.name_of(key).ok()?)?;
        Some(KeyState::new(key.clone(), count.clone(), None))
    }

    fn forget(&mut self, key: &Value, _: &Context) -> Result<bool> {
        Ok(self.counts.remove(&self.counts.name_of(key)?).is_some())
    }
}

#[async_trait]
impl Stage for CounterStage {
    async fn resume(&mut self, _: &Context) -> Result<()> {
        for (name, more) in self.counts.take_over() {
            let count = self.counts.state.get(&name).and_then(Value::as_u64).unwrap_or(0);
            self.counts.set(name, count.saturating_add(more.as_u64().unwrap_or(0)));
        }
        Ok(())
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        self.unseen.observe(&items, cx);
        self.counts.join_budget(cx);

        let mut counted = Vec::with_capacity(items.len());
        for item in items {
            match self.increment(&item.value) {
                Ok(count) => counted.push(Item { value: self.with_count(item.value, count), ..item }),
                Err(error) => out.leave_out(item, error).await?,
            }
        }
        if counted.is_empty() { Ok(()) } else { out.emit(Out::COUNTS, counted).await }
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.counts.state)
    }

    fn keys(&mut self) -> Option<&mut dyn KeyedState> {
        Some(self)
    }

    async fn finish(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        self.unseen.report(cx);
        Ok(Outputs::default())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, from_value, testing::NodeTest, value};
    use kailash_nodes_kit::testing;

    use super::*;

    fn node(config: Value) -> Result<NodeTest> {
        NodeTest::new::<Counter>(config, &Services::default())
    }

    fn stage(config: &Value) -> CounterStage {
        CounterStage::new(&from_value(config).unwrap())
    }

    #[derive(Default)]
    struct RecordingSink {
        items: Vec<Item>,
        errors: Vec<Error>,
    }

    #[async_trait]
    impl Emit for RecordingSink {
        async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
            self.items.extend(items);
            Ok(())
        }

        async fn leave_out(&mut self, _: Item, error: Error) -> Result<()> {
            self.errors.push(error);
            Ok(())
        }
    }

    impl RecordingSink {
        fn counts(&self) -> Vec<u64> {
            self.items.iter().map(|item| item.value.get("count").and_then(Value::as_u64).unwrap()).collect()
        }
    }

    fn keyed(keys: &[&str]) -> Vec<Item> {
        Item::all(keys.iter().map(|&key| value!({"k": key})))
    }

    #[tokio::test]
    async fn counter_counts_each_key_alike_in_lists_and_streams() {
        let node = node(value!({"key": "at.id", "field": "n"})).unwrap();
        let data = value!([{"at": {"id": 1}}, {"at": {"id": "1"}}, {"at": {"id": 1.0}}, {"n": 9}, 7]);
        let expected = value!([
            {"at": {"id": 1}, "n": 1},
            {"at": {"id": "1"}, "n": 2},
            {"at": {"id": 1.0}, "n": 3},
            {"n": 1},
            {"value": 7, "n": 2}
        ]);
        let batches = data.as_list().unwrap().chunks(2).map(<[Value]>::to_vec).collect();
        let streamed = node.stream(value!({}), batches).await.unwrap();
        assert_eq!(streamed.items[0], expected.as_list().unwrap());
        assert_eq!(node.run(value!({"data": data})).await.unwrap().get("counts"), Some(&expected));
    }

    #[tokio::test]
    async fn counter_without_a_key_numbers_all_items_and_keeps_their_metadata() {
        let cx = testing::context(1);
        let mut sink = RecordingSink::default();
        let item = Item::from("a").with_meta("topic", "t");
        stage(&value!({})).process(0, vec![item.clone(), Item::from("b")], &cx, &mut sink).await.unwrap();
        assert_eq!(sink.counts(), [1, 2]);
        assert_eq!(sink.items[0], item.with_value(value!({"value": "a", "count": 1})));
    }

    #[tokio::test]
    async fn counter_continues_from_its_saved_state_and_saves_only_changed_keys() {
        let cx = testing::context(1);
        let mut sink = RecordingSink::default();
        let mut first = stage(&value!({"key": "k"}));
        let mut second = stage(&value!({"key": "k"}));
        first.process(0, keyed(&["a", "b", "a"]), &cx, &mut sink).await.unwrap();
        let saved = first.state().unwrap().take_changes();
        *second.state().unwrap() = saved.into_iter().map(|(key, count)| (key, count.unwrap())).collect();
        second.resume(&cx).await.unwrap();
        second.process(0, keyed(&["a"]), &cx, &mut sink).await.unwrap();
        assert_eq!(sink.counts(), [1, 1, 2, 3]);
        assert_eq!(second.state().unwrap().take_changes(), [(Text::from("\"a\""), Some(Value::Int(3)))]);
    }

    #[tokio::test]
    async fn counter_adds_the_saved_counts_of_all_spellings_of_a_key() {
        let cx = testing::context(1);
        let mut sink = RecordingSink::default();
        let mut counter = stage(&value!({"key": "k"}));
        let saved = [("1", 10), ("1 ", 20), ("\"1\"", 30), ("\"01\"", 40)];
        *counter.state().unwrap() = saved.into_iter().map(|(key, n)| (key.into(), Value::Int(n))).collect();

        counter.resume(&cx).await.unwrap();
        counter.process(0, keyed(&["1", "01"]), &cx, &mut sink).await.unwrap();
        assert_eq!(sink.counts(), [61, 41]);
    }

    #[tokio::test]
    async fn counter_at_its_limit_rejects_new_keys_and_counts_the_others() {
        let cx = testing::context(1);
        let mut sink = RecordingSink::default();
        let mut counter = stage(&value!({"key": "k", "max_keys": 2}));
        counter.process(0, keyed(&["a", "b", "c", "a"]), &cx, &mut sink).await.unwrap();
        assert_eq!(sink.counts(), [1, 1, 2]);
        assert_eq!(sink.errors.iter().map(Error::code).collect::<Vec<_>>(), ["counter.keys"]);
    }

    #[test]
    fn counter_rejects_an_invalid_config() {
        for (config, key) in [
            (value!({"field": ""}), "`field`"),
            (value!({"field": "value"}), "`field`"),
            (value!({"key": ""}), "`key`"),
            (value!({"max_keys": 0}), "`max_keys`"),
        ] {
            assert!(node(config).err().unwrap().message().contains(key), "{key}");
        }
    }
}
