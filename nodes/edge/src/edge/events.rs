//! The events of a `global_order` operation: parsing the input and formatting the result.

use std::collections::BTreeMap;

use kailash_core::{Error, Map, Result, Text, Value, value};
use kailash_edge::coordination::state::{Encoded, Hlc, NewEvent, OrderedEvent};

/// The input events, each with its id and the ids of its dependencies.
pub(super) struct EventBatch {
    events: Vec<(Text, Vec<Text>, Value)>,
}

impl EventBatch {
    /// Parses events: maps with `id` and `depends_on`, or any other value. An event without an id gets one from `key`
    /// and its index.
    ///
    /// # Errors
    /// Kind `Invalid`, code `coordination.event`.
    pub(super) fn parse(events: &[Value], key: &str) -> Result<Self> {
        let events = events.iter().enumerate().map(|(index, event)| {
            let field = |names: [&str; 2]| {
                names.into_iter().find_map(|name| event.get(name)).filter(|v| !v.is_null())
            };
            let id = match field(["id", "event_id"]) {
                None => format!("{key}-{index}").into(),
                Some(Value::Str(id)) => id.clone(),
                Some(Value::Int(id)) => id.to_string().into(),
                Some(other) => {
                    return Err(invalid_event(
                        index,
                        "id",
                        &format!("an event id must be text, not {}", other.kind()),
                    ));
                }
            };
            let after = match field(["depends_on", "dependencies"]) {
                None => Vec::new(),
                Some(list) => text_list(list)
                    .ok_or_else(|| invalid_event(index, "depends_on", "expected a list of event ids"))?,
            };
            Ok((id, after, event.clone()))
        });
        Ok(Self { events: events.collect::<Result<_>>()? })
    }

    /// Encodes the events for a proposal.
    ///
    /// # Errors
    /// Fails if a value cannot be encoded.
    pub(super) fn to_new_events(&self) -> Result<Vec<NewEvent>> {
        let event = |(id, after, data): &(Text, Vec<Text>, Value)| {
            Ok(NewEvent { id: Some(id.clone()), after: after.clone(), data: Encoded::of(data)? })
        };
        self.events.iter().map(event).collect()
    }

    /// Returns the events in their agreed order, each with its position.
    pub(super) fn to_ordered_value(&self, ordered: &[OrderedEvent]) -> Value {
        let by_id: BTreeMap<&Text, &Value> = self.events.iter().map(|(id, _, data)| (id, data)).collect();
        let entries = ordered.iter().map(|OrderedEvent { id, place: position, duplicate }| {
            let event = by_id.get(id).copied().cloned().unwrap_or_default();
            value!({"id": (id.clone()), "position": (*position), "duplicate": (*duplicate), "event": (event)})
        });
        entries.collect::<Vec<_>>().into()
    }

    /// Returns the dependencies of each event, by event id.
    pub(super) fn dependencies(&self) -> Value {
        let dependent = self.events.iter().filter(|(_, after, _)| !after.is_empty());
        let entries = dependent.map(|(id, after, _)| {
            (id.clone(), Value::list(after.iter().cloned().map(Value::from).collect()))
        });
        entries.collect::<Map>().into()
    }
}

/// Converts a hybrid logical timestamp to a map of `millis` and `logical`.
pub(super) fn hlc_to_value(at: Hlc) -> Value {
    value!({"millis": (at.millis), "logical": (at.logical)})
}

fn text_list(list: &Value) -> Option<Vec<Text>> {
    list.as_list()?.iter().map(|id| id.as_str().map(Text::from)).collect()
}

fn invalid_event(index: usize, name: &str, message: &str) -> Error {
    Error::invalid("coordination.event", message.to_owned()).at(format!("events[{index}].{name}"))
}
