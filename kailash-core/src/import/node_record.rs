//! Records what translation changed in a node or a connection, so that the SDK's original can be restored.
//!
//! ```text
//! node        $sdk: {config: original entries that changed, set: entries that translation set,
//!                    type: {native type: SDK type}}
//! connection  $sdk: {native input: SDK input}; equal names mark an ordering-only connection, which no node reads;
//!             {added: ""} if the SDK has no such connection
//! document    $sdk: {translated: "1", order: "sequential" if nodes with side effects run one at a time}
//! ```

use std::borrow::Cow;

use crate::{Map, Text, Value, workflow::NodeDraft};

/// The entry of `extra` that holds the record.
pub(crate) const SDK_RECORD: &str = "$sdk";
const CONFIG: &str = "config";
const SET: &str = "set";
const TYPE: &str = "type";
const ADDED: &str = "added";
const ORDER: &str = "order";
const SEQUENTIAL: &str = "sequential";

/// Returns the record of a config that changed from `before` to `after`, or `None` if nothing differs. `types` holds
/// the native type and the SDK type, if they differ.
pub(super) fn for_node(before: &Map, after: &Map, types: Option<(Text, Text)>) -> Option<Value> {
    let differing = |from: &Map, to: &Map| -> Map {
        let entries = from.iter().filter(|(key, value)| to.get(key) != Some(*value));
        entries.map(|(key, value)| (key.clone(), value.clone())).collect()
    };
    let types = types.into_iter().map(|(native_name, sdk_name)| (native_name, sdk_name.into())).collect();
    let record = [(CONFIG, differing(before, after)), (SET, differing(after, before)), (TYPE, types)];
    let record: Map = record
        .into_iter()
        .filter(|(_, map)| !map.is_empty())
        .map(|(key, map)| (key.into(), map.into()))
        .collect();
    (!record.is_empty()).then(|| record.into())
}

/// Whether `value` is a well-formed record of a node or of a connection.
pub(crate) fn is_record(value: &Value, is_node: bool) -> bool {
    let Value::Map(record) = value else { return false };
    record.iter().all(|(key, value)| match value {
        Value::Map(_) => is_node && [CONFIG, SET, TYPE].contains(&key.as_str()),
        other => !is_node && other.as_str().is_some(),
    })
}

/// Returns the config of `node` as the SDK writes it. A key that was changed after translation keeps its new value.
pub(crate) fn restore_sdk_config(node: &NodeDraft) -> Cow<'_, Map> {
    let Some(Value::Map(record)) = node.extra.get(SDK_RECORD) else { return Cow::Borrowed(&node.config) };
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

/// Returns the SDK's name for the type of `node`.
pub(crate) fn sdk_type(node: &NodeDraft) -> Text {
    let types = node.extra.get(SDK_RECORD).and_then(|record| record.get(TYPE));
    let name = types.and_then(|types| types.get(&node.type_name)).and_then(Value::as_str);
    name.map_or_else(|| node.type_name.clone(), Text::from)
}

/// Returns the record of an ordering-only connection, whose `input` no node reads.
pub(super) fn for_ordering(input: &Text) -> Value {
    let record: Map = [(input.clone(), input.clone().into())].into_iter().collect();
    record.into()
}

/// Whether the connection to `input` with this `extra` is only an ordering constraint.
pub(crate) fn sets_order(input: &Text, extra: &Map) -> bool {
    extra.get(SDK_RECORD).and_then(|record| record.get(input)).and_then(Value::as_str) == Some(input.as_str())
}

/// Returns the SDK's name for `input`; `extra` belongs to the connection.
pub(crate) fn sdk_input(input: &Text, extra: &Map) -> Text {
    let name = extra.get(SDK_RECORD).and_then(|record| record.get(input)).and_then(Value::as_str);
    name.map_or_else(|| input.clone(), Text::from)
}

/// Returns the record of a translated document.
pub(super) fn for_document(sequential: bool) -> Value {
    let mut record = Map::from_iter([(Text::from("translated"), Value::from("1"))]);
    if sequential {
        record.insert(ORDER, SEQUENTIAL);
    }
    record.into()
}

/// Whether the document with this `extra` runs its nodes with side effects one at a time.
pub(crate) fn is_sequential(extra: &Map) -> bool {
    extra.get(SDK_RECORD).and_then(|record| record.get(ORDER)).and_then(Value::as_str) == Some(SEQUENTIAL)
}

/// Returns the `extra` of a connection that translation added.
pub(super) fn added_connection_extra() -> Map {
    let record = Map::from_iter([(Text::from(ADDED), Value::from(""))]);
    Map::from_iter([(Text::from(SDK_RECORD), record.into())])
}

/// Whether translation added the connection with this `extra`.
pub(crate) fn is_added(extra: &Map) -> bool {
    let mark = extra.get(SDK_RECORD).and_then(|record| record.get(ADDED));
    mark.is_some_and(|mark| mark.as_str() == Some(""))
}
