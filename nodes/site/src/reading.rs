//! The shape of a value that was read from a machine.

use kailash_core::{Map, Text, Value};

/// A value, and how far the machine vouches for it.
#[derive(Clone, Debug)]
pub enum Measured {
    /// The value is valid.
    Good(Value),
    /// The machine doubts the value, as when a sensor is out of its range.
    Uncertain(Value),
    /// There is no value.
    Bad,
}

impl From<Option<Value>> for Measured {
    fn from(value: Option<Value>) -> Self {
        match value {
            Some(value) => Self::Good(value),
            None => Self::Bad,
        }
    }
}

/// Returns a reading.
#[must_use]
pub fn reading(name: &Text, measured: Measured, time: &Text) -> Value {
    let (value, quality) = match measured {
        Measured::Good(value) => (value, "good"),
        Measured::Uncertain(value) => (value, "uncertain"),
        Measured::Bad => (Value::Null, "bad"),
    };
    let mut fields = Map::with_capacity(4);
    fields.insert("name", name.clone());
    fields.insert("value", value);
    fields.insert("time", time.clone());
    fields.insert("quality", quality);
    fields.into()
}

/// Returns the number that `single` stands for. Through its shortest text, 230.1 does not become 230.10000610351562.
#[must_use]
pub fn widened(single: f32) -> f64 {
    single.to_string().parse().unwrap_or(single.into())
}
