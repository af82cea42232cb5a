//! Lenient input conversions, as the SDK's nodes apply them.

use kailash_core::{Text, Value, node::Inputs};

/// Returns the input at `index` as text, or `None` if it is absent or null.
pub fn text(inputs: &Inputs, index: usize) -> Option<Text> {
    match inputs.get(index) {
        None | Some(Value::Null) => None,
        Some(Value::Str(text)) => Some(text.clone()),
        Some(other) => other.to_json().ok().map(Text::from),
    }
}

/// Returns the input at `index` as a number, or `default`.
pub fn number(inputs: &Inputs, index: usize, default: f64) -> f64 {
    inputs.get(index).and_then(Value::as_f64).unwrap_or(default)
}

/// Returns the input at `index` as a boolean, or `default`.
pub fn boolean(inputs: &Inputs, index: usize, default: bool) -> bool {
    inputs.get(index).and_then(Value::as_bool).unwrap_or(default)
}
