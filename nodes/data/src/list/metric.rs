//! The metrics of `Aggregate` and `Window`, and their accumulators. All but `list` need constant memory.
//!
//! Mean and standard deviation use Welford's method (B. P. Welford, Technometrics 4, 1962). Sums of doubles use
//! Neumaier's compensation (A. Neumaier, ZAMM 54, 1974). Sums of integers are exact.

mod by_time;
mod stored;
mod weighted;

use std::{collections::HashSet, fmt};

use kailash_core::{
    Error, Result, Size, Text, Value,
    columns::Cell,
    comparison::{Comparison, SortKey, display_value},
    data_warnings::record,
    node::Role,
    order_check::{READING_HINT, record_unreadable, resembles_measure},
    reading::{as_number, is_missing_marker, parse_number, stored_number},
};
use kailash_nodes_kit::field::Field;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::MapAccess};

pub(super) use self::{stored::MetricChange, weighted::Weighted};
use crate::keyed::Seconds;

/// The code for a value without which a metric would be wrong.
pub(super) const NOT_A_NUMBER: &str = "aggregate.number";

/// The aggregate function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum MetricOp {
    /// The number of items or, with a field, the number of items that have a value in it.
    Count,
    /// The sum. It is an integer if all values are integers and the sum fits.
    Sum,
    /// The arithmetic mean; null if there are no values.
    Mean,
    /// The smallest value; null if there are no values. Words count only if there is no number or time.
    Min,
    /// The largest value; null if there are no values. Words count only if there is no number or time.
    Max,
    /// The first value; null if there are no values.
    First,
    /// The last value; null if there are no values.
    Last,
    /// The sample standard deviation (divided by n - 1); null with fewer than two values.
    Std,
    /// All values, or without a field all items, in the order of their arrival.
    List,
    /// In a window by time: the mean in which each value counts for as long as it holds.
    TimeMean,
    /// In a window by time: the sum of each value times how long it holds, as from kW to kWh with `unit: 1h`.
    Integral,
    /// In a window by time: for how long `when` holds, or a map of that time for each value of `field`.
    Duration,
}

impl MetricOp {
    /// Returns whether it weights a value by the time until the next one.
    pub(super) fn is_weighted(self) -> bool {
        matches!(self, Self::TimeMean | Self::Integral | Self::Duration)
    }
}

/// A metric: an aggregate function and the field that it reads.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MetricConfig {
    /// The aggregate function.
    pub(super) op: MetricOp,
    /// The field or dot path. Required except for `count` and `list`. Null, missing values and empty text are skipped.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub(super) field: Option<String>,
    /// For `duration`, instead of `field`: a condition such as `state == 'on'`.
    #[serde(default)]
    #[schemars(transform = Role::Expression)]
    pub(super) when: Option<String>,
    /// For `integral` and `duration`: the time that counts as 1, such as `1m` or `1h`. Defaults to a second.
    #[serde(default)]
    pub(super) unit: Option<Seconds>,
}

impl MetricConfig {
    /// Returns what is wrong with the settings, as the rest of a sentence about the metric.
    fn problem(&self, has_time: bool) -> Option<&'static str> {
        match (self.op, &self.field, &self.when) {
            (op, ..) if op.is_weighted() && !has_time => {
                Some("is weighted by time, so it needs a `Window` with `length` or `calendar`")
            }
            (MetricOp::Duration, Some(_), Some(_)) | (MetricOp::Duration, None, None) => {
                Some("needs either `when` or `field`")
            }
            (op, _, Some(_)) if op != MetricOp::Duration => Some("has `when`, which only `duration` takes"),
            (op, None, None) if !matches!(op, MetricOp::Count | MetricOp::List) => Some("needs a `field`"),
            _ if self.unit.is_none() => None,
            (MetricOp::Integral | MetricOp::Duration, ..) if self.unit != Some(Seconds(0)) => None,
            _ => Some(
                "has a `unit`, which only `integral` and `duration` take, and which must be greater than 0",
            ),
        }
    }
}

/// The metrics with their result names, in config order.
#[derive(Clone, Debug, Default)]
pub(super) struct Metrics(pub(super) Vec<(Text, MetricConfig)>);

impl Metrics {
    /// Checks that there are metrics, each with its field and with a name that `is_taken` does not refuse. Only a node that
    /// `has_time` can weight values by it.
    pub(super) fn check(&self, has_time: bool, is_taken: impl Fn(&str) -> bool) -> Result<()> {
        let invalid = |message: String| Err(Error::invalid("aggregate.metrics", message).at("metrics"));
        if self.0.is_empty() {
            return invalid("no metrics are defined".to_owned());
        }

        let mut names = HashSet::new();
        for (name, metric) in &self.0 {
            if let Some(problem) = metric.problem(has_time) {
                return invalid(format!("`{name}` {problem}"));
            }
            if is_taken(name) || !names.insert(name) {
                return invalid(format!("duplicate result name `{name}`"));
            }
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for Metrics {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct MetricsVisitor;
        impl<'de> serde::de::Visitor<'de> for MetricsVisitor {
            type Value = Metrics;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map of result names to metrics")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Metrics, A::Error> {
                let mut metrics = Vec::new();
                while let Some(entry) = entries.next_entry()? {
                    metrics.push(entry);
                }
                Ok(Metrics(metrics))
            }
        }
        deserializer.deserialize_map(MetricsVisitor)
    }
}

impl JsonSchema for Metrics {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Metrics".into()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        std::collections::BTreeMap::<String, MetricConfig>::json_schema(generator)
    }
}

/// The running state of one metric in one group.
#[derive(Clone, Debug)]
pub(super) enum Accumulator {
    Count(u64),
    Sum {
        integer_sum: Option<i128>,
        sum: f64,
        correction: f64,
    },
    Moments {
        n: u64,
        mean: f64,
        squares: f64,
        is_std: bool,
    },
    Extreme {
        best: Option<Value>,
        is_max: bool,
    },
    First(Option<Value>),
    Last(Option<Value>),
    ByTime {
        value: Value,
        at: i64,
        is_last: bool,
    },
    List(Vec<Value>),
    /// It takes spans of time instead of items.
    Weighted(Box<Weighted>),
    /// A metric that a new version of the flow has added while its group already had items. Any value would be wrong.
    Unknown,
}

impl Accumulator {
    /// Creates an empty accumulator. [`Weighted::new`] creates those that need a window.
    pub(super) fn new(op: MetricOp) -> Self {
        let moments = |is_std| Self::Moments { n: 0, mean: 0.0, squares: 0.0, is_std };
        match op {
            MetricOp::Count => Self::Count(0),
            MetricOp::Sum => Self::Sum { integer_sum: Some(0), sum: 0.0, correction: 0.0 },
            MetricOp::Mean => moments(false),
            MetricOp::Std => moments(true),
            MetricOp::Min => Self::Extreme { best: None, is_max: false },
            MetricOp::Max => Self::Extreme { best: None, is_max: true },
            MetricOp::First => Self::First(None),
            MetricOp::Last => Self::Last(None),
            MetricOp::List => Self::List(Vec::new()),
            MetricOp::TimeMean | MetricOp::Integral | MetricOp::Duration => Self::Unknown,
        }
    }

    /// Adds an item.
    pub(super) fn add(&mut self, field: Option<&Field>, item: &Value) -> Result<()> {
        let Some(field) = field else {
            match self {
                Self::Count(n) => *n += 1,
                Self::List(items) => items.push(item.clone()),
                _ => {}
            }
            return Ok(());
        };
        self.add_value(field, field.get(item).unwrap_or_default())
    }

    /// Like [`Self::add_value`], but copies no text of which only the number counts.
    pub(super) fn add_cell(&mut self, field: &Field, cell: Cell<'_>) -> Result<()> {
        if matches!(self, Self::Sum { .. } | Self::Moments { .. }) {
            let number = match cell {
                Cell::Text(text) => parse_number(text),
                Cell::Int(n) => Some(Value::Int(n)),
                Cell::Float(x) if !x.is_nan() => Some(Value::Float(x)),
                _ => None,
            };
            if let Some(number) = &number {
                self.add_number(number);
                return Ok(());
            }
        }
        self.add_value(field, cell.to_value())
    }

    /// Adds `number` to a sum, a mean or a deviation.
    #[inline]
    fn add_number(&mut self, number: &Value) {
        let x = number.as_f64().unwrap_or(f64::NAN);
        match self {
            Self::Sum { integer_sum, sum, correction } => {
                *integer_sum = integer_sum.and_then(|sum| sum.checked_add(to_integer(number)?));
                let next = *sum + x;
                *correction += if sum.abs() >= x.abs() { (*sum - next) + x } else { (x - next) + *sum };
                *sum = next;
            }
            Self::Moments { n, mean, squares, .. } => {
                *n += 1;
                let delta = x - *mean;
                *mean += delta / as_f64(*n);
                *squares += delta * (x - *mean);
            }
            _ => {}
        }
    }

    /// Adds `value`, which an item has in `field`.
    pub(super) fn add_value(&mut self, field: &Field, value: Value) -> Result<()> {
        if is_empty(&value) {
            return Ok(());
        }
        match self {
            Self::Count(n) => *n += 1,
            Self::Sum { .. } | Self::Moments { .. } => {
                let Some(number) = to_number(&value) else { return skip(field, &value) };
                self.add_number(&number);
            }
            Self::Extreme { best, is_max } => {
                if is_better(field, &value, best.as_ref(), *is_max) {
                    *best = Some(value);
                }
            }
            Self::First(first) => {
                first.get_or_insert(value);
            }
            Self::Last(last) => *last = Some(value),
            Self::ByTime { value: last, .. } => *last = value,
            Self::List(values) => values.push(value),
            Self::Weighted(_) | Self::Unknown => {}
        }
        Ok(())
    }

    /// Returns whether it keeps values of items, so that its size depends on them.
    pub(super) fn keeps_values(&self) -> bool {
        matches!(self, Self::First(_) | Self::Last(_) | Self::ByTime { .. } | Self::List(_))
    }

    /// Returns the values that it keeps.
    pub(super) fn kept_values(&self) -> &[Value] {
        match self {
            Self::First(value) | Self::Last(value) => value.as_slice(),
            Self::ByTime { value, .. } => std::slice::from_ref(value),
            Self::List(values) => values,
            _ => &[],
        }
    }

    /// Returns by how many bytes its [kept values](Self::kept_values) grow or shrink with `value`.
    pub(super) fn growth_with(&self, value: &Value) -> i64 {
        let bytes = |value| Size::of(value, u64::MAX).bytes.cast_signed();
        match self {
            _ if is_empty(value) => 0,
            Self::First(None) | Self::Last(None) | Self::List(_) => bytes(value),
            Self::Last(Some(last)) => bytes(value) - bytes(last),
            _ => 0,
        }
    }

    /// Returns the value of the metric.
    pub(super) fn finish(self) -> Value {
        match self {
            Self::Count(n) => n.into(),
            Self::Sum { integer_sum, sum, correction } => {
                let signed = integer_sum.and_then(|sum| i64::try_from(sum).ok().map(Value::from));
                let unsigned = || integer_sum.and_then(|sum| u64::try_from(sum).ok().map(Value::from));
                let exact = signed.or_else(unsigned);
                exact.unwrap_or_else(|| Value::Float(if sum.is_finite() { sum + correction } else { sum }))
            }
            Self::Moments { n, squares, is_std: true, .. } if n > 1 => {
                (squares / as_f64(n - 1)).sqrt().into()
            }
            Self::Moments { n, mean, is_std: false, .. } if n > 0 => mean.into(),
            Self::Moments { .. } | Self::Unknown => Value::Null,
            // Text is converted to a number only if the conversion is lossless.
            Self::Extreme { best: Some(Value::Str(text)), .. } => {
                stored_number(&text).unwrap_or(Value::Str(text))
            }
            Self::Extreme { best, .. } => best.into(),
            Self::First(value) | Self::Last(value) => value.into(),
            Self::ByTime { value, .. } => value,
            Self::List(values) => Value::list(values),
            Self::Weighted(weighted) => weighted.finish(),
        }
    }
}

#[inline]
fn to_number(value: &Value) -> Option<Value> {
    as_number(value).filter(|number| !is_nan(number))
}

fn is_empty(value: &Value) -> bool {
    value.is_null() || matches!(value, Value::Str(text) if text.is_empty())
}

fn is_nan(value: &Value) -> bool {
    matches!(value, Value::Float(x) if x.is_nan())
}

/// Returns whether `value` states that there is no value, so that a metric is right without it.
fn is_gap(value: &Value) -> bool {
    is_nan(value) || value.as_str().is_some_and(is_missing_marker)
}

/// Records a gap, and fails for any other value.
#[cold]
fn skip(field: &Field, value: &Value) -> Result<()> {
    if !is_gap(value) {
        let message = format!("field `{}` is {}, not a number", field.name(), display_value(value));
        return Err(Error::invalid(NOT_A_NUMBER, message).with_hint(READING_HINT));
    }
    record_unreadable(value, Some(field.name()));
    Ok(())
}

/// Returns whether `value` replaces `best` as the minimum or maximum. A number or a time beats any other value.
fn is_better(field: &Field, value: &Value, best: Option<&Value>, is_max: bool) -> bool {
    let key = SortKey::new(Comparison::default(), value);
    if !key.is_measure() && is_gap(value) {
        record_unreadable(value, Some(field.name()));
        return false;
    }
    let Some(best) = best else { return true };
    let best_key = SortKey::new(Comparison::default(), best);
    if key.is_measure() != best_key.is_measure() {
        record_passed_over(field, if key.is_measure() { best } else { value });
        return key.is_measure();
    }
    if value.as_str().is_some() {
        // A word that is the best so far would count again with every item.
        SortKey::check_all(std::iter::once(&key).chain(key.is_measure().then_some(&best_key)));
    }
    if is_max { key > best_key } else { key < best_key }
}

/// Records a value that takes no part in a minimum or maximum. One such as `90 °C` might have been the result.
pub(super) fn record_passed_over(field: &Field, value: &Value) {
    if value.as_str().is_some_and(resembles_measure) {
        record(NOT_A_NUMBER, || {
            let value = display_value(value);
            let message = format!(
                "field `{}` is {value}, which cannot be compared with its other values",
                field.name()
            );
            Error::invalid(NOT_A_NUMBER, message).with_hint(READING_HINT)
        });
    } else {
        record_unreadable(value, Some(field.name()));
    }
}

fn to_integer(value: &Value) -> Option<i128> {
    match value {
        Value::Int(n) => Some((*n).into()),
        Value::UInt(n) => Some((*n).into()),
        _ => None,
    }
}

#[expect(clippy::cast_precision_loss, reason = "counts never reach 2^53")]
fn as_f64(n: u64) -> f64 {
    n as f64
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn compute(op: MetricOp, values: Value) -> Value {
        let field = Field::new("v");
        let mut accumulator = Accumulator::new(op);
        for value in values.into_list().unwrap() {
            accumulator.add(Some(&field), &value!({"v": value})).unwrap();
        }
        accumulator.finish()
    }

    #[test]
    fn integer_sums_are_exact_and_double_sums_are_compensated() {
        assert_eq!(compute(MetricOp::Sum, value!([1, "2", null, ""])).to_json().unwrap(), "3");
        assert_eq!(compute(MetricOp::Sum, value!([(i64::MAX), 1])), value!(1_u64 << 63));
        assert_eq!(compute(MetricOp::Sum, value!([1.0, 1e100, 1.0, (-1e100)])), value!(2.0));
        assert_eq!(compute(MetricOp::Sum, value!([])), value!(0));
    }

    #[test]
    fn mean_and_deviation_are_numerically_stable() {
        let values = value!([1_000_000_004.0, 1_000_000_007.0, 1_000_000_013.0, 1_000_000_016.0]);
        assert_eq!(compute(MetricOp::Mean, values.clone()), value!(1_000_000_010.0));
        let std = compute(MetricOp::Std, values).as_f64().unwrap();
        assert!((std - 30_f64.sqrt()).abs() < 1e-9, "{std}");
        assert_eq!(compute(MetricOp::Std, value!([1])), value!(null));
        assert_eq!(compute(MetricOp::Mean, value!([])), value!(null));
    }

    #[test]
    fn extremes_compare_numeric_text_as_numbers() {
        assert_eq!(compute(MetricOp::Min, value!(["10", "9"])), value!(9));
        assert_eq!(compute(MetricOp::Max, value!(["10.50", "9"])), value!(10.5));
        assert_eq!(
            compute(MetricOp::Max, value!(["01067", "00010"])),
            value!("01067"),
            "leading zeros are preserved"
        );
        assert_eq!(compute(MetricOp::Max, value!(["2026-01-02", "2026-01-10"])), value!("2026-01-10"));
        assert_eq!(compute(MetricOp::First, value!([null, 1, 2])), value!(1));
        assert_eq!(compute(MetricOp::Last, value!([1, 2, null])), value!(2));
        assert_eq!(compute(MetricOp::Count, value!([1, null, "", "a"])), value!(2));
    }
}
