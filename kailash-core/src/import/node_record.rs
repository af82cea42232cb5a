//! The record of what translation changed in a node or a connection, by which the SDK's form is restored.
//!
//! ```text
//! node        $sdk: {config: what the SDK's config says otherwise, set: what stands there instead,
//!                    type: {our type: the SDK's}}
//! connection  $sdk: {our input: the SDK's}; an input of the same name is one that no node reads: it sets the order;
//!             {added: ""} if the SDK has no such connection
//! document    $sdk: {translated: "1", order: "sequential" if nodes with side effects run one at a time}
//! ```

use std::borrow::Cow;

use crate::{Map, Text, Value, workflow::NodeDraft};

/// The entry of `extra` with the record.
pub(crate) const RECORD: &str = "$sdk";
const CONFIG: &str = "config";
const SET: &str = "set";
const TYPE: &str = "type";
const ADDED: &str = "added";
const ORDER: &str = "order";
const SEQUENTIAL: &str = "sequential";

/// The record of a config that was `before` and is `after`, if anything differs; `types` is our type and the SDK's, if
/// they differ.
pub(super) fn of_node(before: &Map, after: &Map, types: Option<(Text, Text)>) -> Option<Value> {
    let differing = |from: &Map, to: &Map| -> Map {
        let entries = from.iter().filter(|(key, value)| to.get(key) != Some(*value));
        entries.map(|(key, value)| (key.clone(), value.clone())).collect()
    };
    let types = types.into_iter().map(|(ours, theirs)| (ours, theirs.into())).collect();
    let record = [(CONFIG, differing(before, after)), (SET, differing(after, before)), (TYPE, types)];
    let record: Map = record
        .into_iter()
        .filter(|(_, map)| !map.is_empty())
        .map(|(key, map)| (key.into(), map.into()))
        .collect();
    (!record.is_empty()).then(|| record.into())
}

/// Whether `value` has the form of a record, of a node or of a connection.
pub(crate) fn is_record(value: &Value, of_node: bool) -> bool {
    let Value::Map(record) = value else { return false };
    record.iter().all(|(key, value)| match value {
        Value::Map(_) => of_node && [CONFIG, SET, TYPE].contains(&key.as_str()),
        other => !of_node && other.as_str().is_some(),
    })
}

/// The config of `node` as the SDK writes it. A key that was changed after the translation keeps its new value.
pub(crate) fn sdk_form(node: &NodeDraft) -> Cow<'_, Map> {
    let Some(Value::Map(record)) = node.extra.get(RECORD) else { return Cow::Borrowed(&node.config) };
    let part = |name| record.get(name).and_then(Value::as_map);
    let mut config = node.config.clone();
    if let Some(set) = part(SET) {
        config.retain(|key, value| set.get(key) != Some(value));
    }
    for (key, value) in part(CONFIG).into_iter().flatten() {
        if !config.contains_key(key) {
            config.insert(key.clone(), value.clone());
        }
    }
    Cow::Owned(config)
}

/// What the SDK calls the type of `node`.
pub(crate) fn sdk_type(node: &NodeDraft) -> Text {
    let types = node.extra.get(RECORD).and_then(|record| record.get(TYPE));
    let name = types.and_then(|types| types.get(&node.type_name)).and_then(Value::as_str);
    name.map_or_else(|| node.type_name.clone(), Text::from)
}

/// The record of a connection whose `input` no node reads.
pub(super) fn of_order(input: &Text) -> Value {
    let record: Map = [(input.clone(), input.clone().into())].into_iter().collect();
    record.into()
}

/// Whether a connection that leads to `input` only sets the order; `extra` is its own.
pub(crate) fn sets_order(input: &Text, extra: &Map) -> bool {
    extra.get(RECORD).and_then(|record| record.get(input)).and_then(Value::as_str) == Some(input.as_str())
}

/// What the SDK calls `input`; `extra` is that of the connection.
pub(crate) fn sdk_input(input: &Text, extra: &Map) -> Text {
    let name = extra.get(RECORD).and_then(|record| record.get(input)).and_then(Value::as_str);
    name.map_or_else(|| input.clone(), Text::from)
}

/// The record of a document that was translated.
pub(super) fn of_document(sequential: bool) -> Value {
    let mut record = Map::from_iter([(Text::from("translated"), Value::from("1"))]);
    if sequential {
        record.insert(ORDER, SEQUENTIAL);
    }
    record.into()
}

/// Whether the document with this `extra` runs its nodes with side effects one at a time.
pub(crate) fn is_sequential(extra: &Map) -> bool {
    extra.get(RECORD).and_then(|record| record.get(ORDER)).and_then(Value::as_str) == Some(SEQUENTIAL)
}

/// The `extra` of a connection that the SDK's document does not have.
pub(super) fn added() -> Map {
    let record = Map::from_iter([(Text::from(ADDED), Value::from(""))]);
    Map::from_iter([(Text::from(RECORD), record.into())])
}

/// Whether the translation added the connection with this `extra`.
pub(crate) fn is_added(extra: &Map) -> bool {
    let mark = extra.get(RECORD).and_then(|record| record.get(ADDED));
    mark.is_some_and(|mark| mark.as_str() == Some(""))
}
