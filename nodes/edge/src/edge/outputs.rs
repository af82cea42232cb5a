//! The named outputs of an operation, and their conversion to port order and readable timestamps.

use std::sync::Arc;

use kailash_core::{
    Error, ErrorKind, Map, Result, Value,
    exec::Timestamp,
    node::{Outputs, Ports},
    to_value,
};
use serde::Serialize;

/// The response fields that hold timestamps, in microseconds since the epoch.
const TIMESTAMP_FIELDS: [&str; 6] = ["timestamp", "since", "last_check", "updated", "acknowledged", "at"];

/// Outputs by name. Ports that are not listed get no value. If a name occurs twice, the later entry wins.
pub(super) type OperationOutputs = Vec<(&'static str, Value)>;

/// Returns the outputs of a successful operation.
pub(super) fn success(rest: impl IntoIterator<Item = (&'static str, Value)>) -> OperationOutputs {
    [("status", "success".into())].into_iter().chain(rest).collect()
}

/// Returns the outputs of an operation that is currently not possible.
pub(super) fn failure(error: &Error) -> OperationOutputs {
    vec![("status", "error".into()), ("error", error.to_string().into())]
}

/// Like [`failure`], with the code and the hint of the error.
pub(super) fn coded_failure(error: &Error) -> OperationOutputs {
    let mut outputs = failure(error);
    outputs.push(("code", error.code().into()));
    outputs.extend(error.hint().map(|hint| ("hint", hint.into())));
    outputs
}

/// Reports an error that depends on the state of the cluster in the outputs, so that the workflow can react to it.
pub(super) fn with_refusal(result: Result<OperationOutputs>) -> Result<OperationOutputs> {
    result.or_else(|error| match error.kind() {
        ErrorKind::Conflict | ErrorKind::Limit | ErrorKind::Missing | ErrorKind::Unavailable => {
            Ok(coded_failure(&error))
        }
        _ => Err(error),
    })
}

/// Arranges the named outputs in port order.
pub(super) fn to_port_outputs(ports: &Ports, named: OperationOutputs) -> Outputs {
    let mut outputs = Outputs::none(ports.outputs.len());
    for (name, value) in named {
        if let Some(index) = ports.output(name) {
            outputs.set(index, value);
        }
    }
    outputs
}

/// Converts a response of the monitor or the analyzer to a value, with timestamps as RFC 3339 text.
///
/// # Errors
/// Never in practice.
pub fn readable<T: Serialize + ?Sized>(response: &T) -> Result<Value> {
    to_value(response).map(format_timestamps)
}

/// Formats microseconds since the epoch as RFC 3339 text.
pub(super) fn format_timestamp(micros: i64) -> Value {
    Timestamp::from_unix_micros(micros).to_string().into()
}

fn format_timestamps(value: Value) -> Value {
    match value {
        Value::List(items) => Arc::unwrap_or_clone(items).into_iter().map(format_timestamps).collect(),
        Value::Map(fields) => {
            let fields = Arc::unwrap_or_clone(fields).into_iter().map(|(name, value)| {
                let value = match value {
                    Value::Int(micros) if TIMESTAMP_FIELDS.contains(&name.as_str()) => {
                        format_timestamp(micros)
                    }
                    other => format_timestamps(other),
                };
                (name, value)
            });
            fields.collect::<Map>().into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn only_timestamps_are_converted_to_text() {
        let converted = readable(&value!({
            "timestamp": 1_800_000_000_000_000_i64, "updated": null, "count": 3, "tags": { "at": "home" },
            "trends": { "at": { "changes": [{ "at": 1_800_000_000_500_000_i64, "before": 1.0 }] } },
        }));
        let expected = value!({
            "timestamp": "2027-01-15T08:00:00Z", "updated": null, "count": 3, "tags": { "at": "home" },
            "trends": { "at": { "changes": [{ "at": "2027-01-15T08:00:00.5Z", "before": 1.0 }] } },
        });
        assert_eq!(converted.unwrap(), expected);
    }
}
