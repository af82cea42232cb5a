//! Decides whether a replayed item equals a recorded one.

use kailash_core::{Map, Text, Value, exec::Timestamp, node::Item};

/// By how much two readings of the clock may differ. A node reads it a moment after it has taken its item.
const CLOCK_TOLERANCE_MICROS: i64 = 250_000;

/// The metadata that holds the latencies of an item.
const TRACE_KEY: &str = "trace";

/// The path to a difference, the innermost segment first.
type ReversedPath = Vec<Text>;

pub(super) struct ItemEquality {
    /// The fields that do not count, at any depth.
    pub(super) ignored: Vec<Text>,
    /// The start of the recording. An earlier time was not read from the clock.
    pub(super) started: Timestamp,
}

impl ItemEquality {
    pub(super) fn are_equal(&self, recorded: &Item, replayed: &Item) -> bool {
        self.in_items(recorded, replayed).is_none()
    }

    /// Returns the dot path of the first field in which the items differ.
    pub(super) fn first_difference(&self, recorded: &Item, replayed: &Item) -> Option<String> {
        let path = self.in_items(recorded, replayed)?;
        Some(path.iter().rev().map(Text::as_str).collect::<Vec<_>>().join("."))
    }

    fn in_items(&self, left: &Item, right: &Item) -> Option<ReversedPath> {
        if let Some(path) = self.in_values(&left.value, &right.value) {
            return Some([path, vec!["item".into()]].concat());
        }
        if left.meta == right.meta {
            return None;
        }
        let empty = Map::new();
        let [left, right] = [left, right].map(|item| item.meta.as_deref().unwrap_or(&empty));
        Some([self.in_maps(left, right, Some(TRACE_KEY))?, vec!["metadata".into()]].concat())
    }

    fn in_maps(&self, left: &Map, right: &Map, skipped: Option<&str>) -> Option<ReversedPath> {
        let keys = left.keys().chain(right.keys().filter(|key| !left.contains_key(key)));
        keys.filter(|key| !self.ignored.contains(key) && skipped != Some(key.as_str())).find_map(|key| {
            let mut path = match (left.get(key), right.get(key)) {
                (Some(left), Some(right)) => self.in_values(left, right)?,
                _ => Vec::new(),
            };
            path.push(key.clone());
            Some(path)
        })
    }

    fn in_values(&self, left: &Value, right: &Value) -> Option<ReversedPath> {
        let are_equal = match (left, right) {
            _ if left == right => true,
            (Value::Map(left), Value::Map(right)) => return self.in_maps(left, right, None),
            (Value::List(left), Value::List(right)) if left.len() == right.len() => {
                return left.iter().zip(right.iter()).enumerate().find_map(|(index, (left, right))| {
                    Some([self.in_values(left, right)?, vec![index.to_string().into()]].concat())
                });
            }
            (Value::Str(left), Value::Str(right)) => {
                let readings = self.clock_reading(left).zip(self.clock_reading(right));
                readings.is_some_and(|(left, right)| (left - right).abs() <= CLOCK_TOLERANCE_MICROS)
            }
            (Value::Float(left), Value::Float(right)) => left.is_nan() && right.is_nan(),
            // Arrays with NaN are equal only by their bytes.
            (Value::Array(left), Value::Array(right)) => {
                (left.shape(), left.numbers().dtype()) == (right.shape(), right.numbers().dtype())
                    && left.numbers().to_le_bytes() == right.numbers().to_le_bytes()
            }
            _ => false,
        };
        (!are_equal).then(Vec::new)
    }

    fn clock_reading(&self, text: &str) -> Option<i64> {
        let micros = text.parse::<jiff::Timestamp>().ok()?.as_microsecond();
        (micros >= self.started.unix_micros() - CLOCK_TOLERANCE_MICROS).then_some(micros)
    }
}
