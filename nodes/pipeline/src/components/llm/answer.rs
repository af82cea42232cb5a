//! Reads the JSON object that a component has asked a model for.

use kailash_core::{Error, Map, Result, Value};
use kailash_nodes_ai::llm::GenerationResult;

use crate::components::{
    Fields,
    embedded_json::{EmbeddedJson, items},
};

/// Creates the error for an answer that cannot be used. `reason` does not quote it, because it may repeat a secret.
pub(super) fn unreadable(reason: &str) -> Error {
    Error::node("pipeline.answer", format!("the answer of the model {reason}"))
        .with_hint("retry the stage, or use a larger model")
}

/// Returns the only JSON object in `answer` that has a value for one of `keys`.
pub(super) fn answer_object(answer: &GenerationResult, keys: &[&str]) -> Result<Map> {
    answer.check_complete()?;
    let EmbeddedJson { values, fault } = EmbeddedJson::find(&answer.text);
    // The readable objects may be drafts of the damaged one.
    if let Some(fault) = fault {
        return Err(unreadable(&format!("has invalid JSON: {fault}")));
    }
    let is_filled =
        |value: &Value| !value.is_null() && value.as_str().is_none_or(|text| !text.trim().is_empty());
    let has_key = |object: &&Map| keys.iter().any(|key| object.get(key).is_some_and(is_filled));
    let mut objects = values.iter().flat_map(items).filter_map(Value::as_map).filter_map(|object| {
        // Small models wrap their answer, as in `{"review": {...}}`.
        let inner = object.values().next().and_then(Value::as_map).filter(|_| object.len() == 1);
        [object].into_iter().chain(inner).find(has_key)
    });
    let names = keys.join("` or `");
    let first = objects
        .next()
        .ok_or_else(|| unreadable(&format!("has no JSON object with a value for `{names}`")))?;
    if objects.any(|other| other != first) {
        return Err(unreadable(&format!("has different JSON objects with `{names}`")));
    }
    Ok(first.clone())
}

/// Replaces the fields of `defaults` with those of `answer`. Each must have the kind of its default.
pub(super) fn fill(defaults: Value, answer: &Map) -> Result<Map> {
    let mut record = defaults.into_map().unwrap_or_default();
    let fields = Fields::new(answer);
    for (name, value) in answer.iter().filter(|(_, value)| !value.is_null()) {
        let Some(field) = record.get_mut(name) else { continue };
        let converted = match field {
            Value::Float(_) => fields.required(name).ok().map(Value::Float),
            Value::Int(_) if value.as_bool().is_none() => fields.required(name).ok().map(Value::Int),
            Value::Bool(_) => fields.required(name).ok().map(Value::Bool),
            _ => (field.kind() == value.kind()).then(|| value.clone()),
        };
        let Some(converted) = converted else {
            return Err(unreadable(&format!("has {} for `{name}`, not {}", value.kind(), field.kind())));
        };
        *field = converted;
    }
    Ok(record)
}
