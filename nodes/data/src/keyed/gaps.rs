//! Gaps: what a sensor or its connector sends in place of a value that it does not have.

use kailash_core::{
    Error, Result, Text, Value,
    data_warnings::{self, DataWarnings},
    expr::PartialExpr,
    reading::{Quality, is_gap, is_missing_marker},
};
use kailash_nodes_kit::field::{Field, ITEM, missing_step};

use super::{Key, logic::an_item_of};

/// Returns whether the field `name` of `item` is the value of a bad reading. Its name, its time and its error still count.
pub(crate) fn is_spoiled(item: &Value, name: &str) -> bool {
    name == "value" && Quality::of(item) == Quality::Bad
}

/// Returns the field with the reading whose value `field` is: `boiler` for `boiler.value`.
pub(crate) fn reading_around(field: &Field) -> Option<Field> {
    field.name().strip_suffix(".value").map(Field::new)
}

/// Returns whether the `lookup` of an expression ends in a gap of `item`, or passes through one. A field that the item
/// lacks is no gap, because it may be a mistake in the expression.
pub(crate) fn finds_gap(item: &Value, lookup: &[Text]) -> bool {
    finds(item, lookup, is_gap)
}

/// Returns whether `item` has a gap, or a word such as `unavailable`, in a field that `expression` needs.
pub(crate) fn meets_gap(expression: &PartialExpr, item: &Value) -> bool {
    expression.needs().any(|lookup| finds(item, lookup, is_gap_or_marker))
}

/// Returns whether `value` is a gap, or a word such as `unavailable` that may stand for one.
fn is_gap_or_marker(value: &Value) -> bool {
    is_gap(value) || value.as_str().is_some_and(is_missing_marker)
}

fn finds(item: &Value, lookup: &[Text], is_missing: fn(&Value) -> bool) -> bool {
    let steps = match lookup {
        [first, rest @ ..] if first == ITEM => rest,
        all => all,
    };

    let mut value = item.clone();
    for step in steps {
        if is_spoiled(&value, step) {
            return true;
        }
        let next = match &value {
            Value::Map(fields) => fields.get_cloned(step),
            Value::List(values) => step.parse().ok().and_then(|index: usize| values.get(index).cloned()),
            other => return is_missing(other),
        };
        let Some(next) = next else { return false };
        value = next;
    }
    is_missing(&value)
}

/// Evaluates `expression` for `item`. Returns `None` if a gap would decide the result.
pub(crate) fn eval_unless_gap(expression: &PartialExpr, item: &Value) -> Result<Option<Value>> {
    let is_missing = |lookup: &[Text]| finds_gap(item, lookup);
    let may_be_missing = |lookup: &[Text]| finds(item, lookup, is_gap_or_marker);
    if !meets_gap(expression, item) {
        return expression.expression().eval_item(ITEM, item).map(Some);
    }

    let mut warnings = DataWarnings::default();
    let mut result = warnings.collect(|| expression.eval_item(ITEM, item, &is_missing));

    // `unavailable` is a value in `state != 'ok'`. It is a gap only where it has made a comparison of sizes false.
    if matches!(result, Ok(Some(Value::Bool(false)))) && warnings.find("compare.value").is_some() {
        result = expression.eval_item(ITEM, item, &may_be_missing);
    }

    for example in warnings.examples() {
        data_warnings::record(example.code(), || example.clone());
    }
    result
}

/// Like [`eval_unless_gap`], for items that come from several sensors: a field that `item` lacks is a gap too.
pub(crate) fn eval_unless_absent(expression: &PartialExpr, item: &Value) -> Result<Option<Value>> {
    let is_absent = |lookup: &[Text]| missing_step(item, lookup).is_some();
    if !expression.needs().any(is_absent) {
        return eval_unless_gap(expression, item);
    }
    expression.eval_item(ITEM, item, &|lookup| is_absent(lookup) || finds_gap(item, lookup))
}

/// Counts an item that leaves the state of its `key` as it is, because it has no value for the setting `name`.
pub(crate) fn count_gap(name: &str, key: &Key) {
    data_warnings::record("state.gap", || {
        let message = format!("{} has no value for `{name}`, so the state stays as it is", an_item_of(key));
        Error::invalid("state.gap", message)
            .with_hint("to react to such gaps, ask for them, as in `celsius is none` or `quality == 'bad'`")
    });
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn lookup_finds_the_gaps_on_its_way() {
        let item = value!({
            "null": null, "blank": " ", "zero": 0, "list": [1, null],
            "reading": {"name": "t", "value": 7, "quality": "BadCommunicationError"},
            "doubted": {"value": 7, "quality": "stale"}, "part": {"grams": 7, "quality": "bad"}
        });
        for (path, expected) in [
            ("null", true),
            ("item.null", true),
            ("null.deeper", true),
            ("blank", true),
            ("list.1", true),
            ("reading", true),
            ("reading.value", true),
            ("doubted.value", false),
            ("part.grams", false),
            ("zero", false),
            ("list.0", false),
            ("reading.name", false),
            ("reading.quality", false),
            ("absent", false),
        ] {
            let lookup: Vec<Text> = path.split('.').map(Text::from).collect();
            assert_eq!(finds_gap(&item, &lookup), expected, "{path}");
        }
    }
}
