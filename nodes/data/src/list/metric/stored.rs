//! The form of an accumulator in the state of a stage.

use kailash_core::Value;

use super::Accumulator;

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
        })
    }

    /// Decodes the `stored` accumulator, which has the same operation as this one.
    pub(in crate::list) fn decode(&self, stored: &Value) -> Option<Self> {
        let double = |bits: &Value| bits.as_u64().map(f64::from_bits);
        // Accumulators never hold null.
        let non_null = |value: &Value| (!value.is_null()).then(|| value.clone());
        Some(match (self, stored.as_list()?) {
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
            _ => return None,
        })
    }
}
