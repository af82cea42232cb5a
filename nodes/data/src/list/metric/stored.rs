//! The form of an accumulator in the state of a stage.

use kailash_core::Value;

use super::Accumulator;

/// Converts stored accumulators after metrics were added, removed or reordered.
pub(in crate::list) struct MetricChange {
    /// For each new metric, the position of the stored one that computes the same.
    sources: Vec<Option<usize>>,
}

impl MetricChange {
    /// Compares two lists that each have the field and the empty accumulator of every metric. Returns `None` if a metric
    /// was replaced, because its stored values would be lost without anyone asking for that.
    pub(in crate::list) fn between(stored: &Value, new: &Value) -> Option<Self> {
        let stored = stored.as_list()?;
        let new = new.as_list()?;
        let sources: Vec<_> =
            new.iter().map(|metric| stored.iter().position(|other| other == metric)).collect();

        let has_removed = stored.iter().any(|metric| !new.contains(metric));
        if has_removed && sources.contains(&None) { None } else { Some(Self { sources }) }
    }

    /// Returns a value for each of the new metrics, from the `stored` ones. A metric that was added gets null.
    pub(in crate::list) fn convert_values(&self, stored: &[Value]) -> Value {
        let stored_value = |source: &Option<usize>| stored.get((*source)?).cloned();
        self.sources.iter().map(|source| stored_value(source).unwrap_or_default()).collect()
    }

    /// Returns the encoded accumulators of the new metrics, from the `stored` ones.
    pub(in crate::list) fn convert(&self, stored: &[Value]) -> impl Iterator<Item = Value> {
        self.sources.iter().map(move |source| match source.and_then(|position| stored.get(position)) {
            Some(accumulator) => accumulator.clone(),
            None => Accumulator::Unknown.encode(),
        })
    }
}

impl Accumulator {
    /// Encodes the accumulator as its operation followed by its fields. Doubles are stored as bits to preserve infinities
    /// and NaN.
    pub(in crate::list) fn encode(&self) -> Value {
        let bits = |number: &f64| Value::from(number.to_bits());
        Value::list(match self {
            Self::Count(n) => vec!["count".into(), (*n).into()],
            Self::Sum { integer_sum, sum, correction } => {
                let integer_sum =
                    integer_sum.map_or(Value::Null, |integer_sum| integer_sum.to_string().into());
                vec!["sum".into(), integer_sum, bits(sum), bits(correction)]
            }
            Self::Moments { n, mean, squares, is_std } => {
                vec![if *is_std { "std" } else { "mean" }.into(), (*n).into(), bits(mean), bits(squares)]
            }
            Self::Extreme { best, is_max } => {
                vec![if *is_max { "max" } else { "min" }.into(), best.clone().into()]
            }
            Self::First(value) => vec!["first".into(), value.clone().into()],
            Self::Last(value) => vec!["last".into(), value.clone().into()],
            Self::ByTime { value, at, is_last } => {
                vec![if *is_last { "latest" } else { "earliest" }.into(), value.clone(), (*at).into()]
            }
            Self::List(values) => vec!["list".into(), Value::list(values.clone())],
            Self::Weighted(weighted) => weighted.encode(),
            Self::Unknown => vec!["unknown".into()],
        })
    }

    /// Decodes the `stored` accumulator, which has the same operation as this one.
    pub(in crate::list) fn decode(&self, stored: &Value) -> Option<Self> {
        let double = |bits: &Value| bits.as_u64().map(f64::from_bits);
        // Accumulators never hold null.
        let non_null = |value: &Value| (!value.is_null()).then(|| value.clone());
        Some(match (self, stored.as_list()?) {
            (_, [_]) => Self::Unknown,
            (Self::Count(_), [_, n]) => Self::Count(n.as_u64()?),
            (Self::Sum { .. }, [_, integer_sum, sum, correction]) => {
                let integer_sum = integer_sum.as_str().map(str::parse).transpose().ok()?;
                Self::Sum { integer_sum, sum: double(sum)?, correction: double(correction)? }
            }
            (Self::Moments { is_std, .. }, [_, n, mean, squares]) => Self::Moments {
                n: n.as_u64()?,
                mean: double(mean)?,
                squares: double(squares)?,
                is_std: *is_std,
            },
            (Self::Extreme { is_max, .. }, [_, best]) => {
                Self::Extreme { best: non_null(best), is_max: *is_max }
            }
            (Self::First(_), [_, value]) => Self::First(non_null(value)),
            (Self::Last(_), [_, value]) => Self::Last(non_null(value)),
            (Self::ByTime { is_last, .. }, [_, value, at]) => {
                Self::ByTime { value: value.clone(), at: at.as_i64()?, is_last: *is_last }
            }
            (Self::List(_), [_, values]) => Self::List(values.as_list()?.to_vec()),
            (Self::Weighted(empty), stored) => Self::Weighted(Box::new(empty.decode(stored)?)),
            _ => return None,
        })
    }
}
