//! The comparison of a field with a constant, as a key by which a flow looks up the nodes that an item may concern.
//!
//! Values with different keys are surely unequal, and comparing them gives no error and no warning. Equal keys prove
//! nothing, so the node still tests each item that it gets.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::{Expr, TextRules, direct, syntax::parse_expression};
use crate::{
    Path, Text, Value,
    columns::Cell,
    data_warnings::unless_warned,
    order_check::number_to_match,
    reading::{Number, canonical_time},
};

/// States that a node has no use for an item whose `field` has another key than `key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    /// The field that the node compares.
    pub field: KeyField,
    /// The key of the constant.
    pub key: u64,
}

/// The place of a field in an item, and how its value is read.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyField {
    /// The keys that lead through maps to the value.
    steps: Vec<Text>,
    /// A name with dots, which stands for the steps only in an item that has no entry of this name.
    dotted_name: Option<Text>,
    /// Whether the constant is a number, or a text that spells one.
    is_numeric: bool,
}

impl Selector {
    /// Returns the selector for the comparison of `constant` with the field `name`, which may be a dot path, or with the
    /// item itself.
    #[must_use]
    pub fn of_field(name: Option<&str>, constant: &Value) -> Option<Self> {
        let Some(name) = name else { return Self::new(Vec::new(), constant) };

        let mut selector = Self::new(Path::parse(name).segments().cloned().collect(), constant)?;
        if selector.field.steps != [name] {
            selector.field.dotted_name = Some(name.into());
        }
        Some(selector)
    }

    fn new(steps: Vec<Text>, constant: &Value) -> Option<Self> {
        let is_numeric = unless_warned(|| Number::coerce(constant))?.is_some();
        let field = KeyField { steps, dotted_name: None, is_numeric };
        // A missing field may count as null, and a boolean equals many texts.
        let key = field.key_of_cell(constant.into()).filter(|_| !constant.is_null())?;
        Some(Self { field, key })
    }
}

impl KeyField {
    /// Returns the key of the field in `item`, or `None` if only the comparison itself can tell its outcome.
    #[must_use]
    pub fn key_of(&self, item: &Value) -> Option<u64> {
        if let Some(name) = &self.dotted_name
            && item.as_map()?.contains_key(name)
        {
            return None;
        }

        let mut cell = Cell::from(item);
        for step in &self.steps {
            let Cell::Other(Value::Map(map)) = cell else { return None };
            cell = map.cell(step)?;
        }
        self.key_of_cell(cell)
    }

    fn key_of_cell(&self, cell: Cell<'_>) -> Option<u64> {
        match cell {
            Cell::Null => Some(hash(())),
            Cell::Int(number) if self.is_numeric => Some(number_key(Number::Int(number.into()))),
            Cell::Float(number) if self.is_numeric => Some(number_key(Number::Float(number))),
            Cell::Text(text) if self.is_numeric => match unless_warned(|| number_to_match(text))? {
                Some(number) => Some(number_key(number)),
                None => Some(hash(text)),
            },
            Cell::Text(text) => Some(hash(canonical_time(text).as_deref().unwrap_or(text))),
            // A number beside a text such as `3A` gives a warning.
            _ => None,
        }
    }
}

impl Expr {
    /// Returns the selector of a condition that is `FIELD == CONSTANT`, or that starts with `FIELD == CONSTANT and`. The
    /// condition is evaluated as by [`Expr::eval_item`] with `name`.
    #[doc(hidden)]
    #[must_use]
    pub fn selector(&self, name: &str) -> Option<Selector> {
        let tree = parse_expression(&self.source).ok().filter(|_| self.rules == TextRules::Own)?;
        let (mut steps, constant) = direct::leading_equality(&tree)?;
        if steps[0] == name {
            steps.remove(0);
        }
        Selector::new(steps, &constant)
    }
}

#[expect(clippy::cast_precision_loss, reason = "equal numbers round to the same double")]
fn number_key(number: Number) -> u64 {
    let number = match number {
        Number::Int(number) => number as f64,
        Number::Float(number) => number,
    };
    // The addition turns -0 into 0.
    hash((number + 0.0).to_bits())
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{comparison::Comparison, data_warnings::DataWarnings, value};

    fn selector(condition: &str) -> Option<Selector> {
        Expr::compile(condition).unwrap().selector("item")
    }

    fn leaves_out(selector: &Selector, item: &Value) -> bool {
        selector.field.key_of(item).is_some_and(|key| key != selector.key)
    }

    fn values() -> Vec<Value> {
        let texts = "north|South||true|on|0|-0|7|07| 7|7.0|7,0|7e0|1.250|1,25|3A|10.0.0.1|9007199254740993|2026-03-13|\
                     2026-03-13T08:00:00Z|2026-03-13T09:00+01:00|2026-03-13 08:00";
        let others =
            value!([null, true, false, 0, 1, 7, 7.0, 1.25, 9_007_199_254_740_993_i64, [7], {"a": 7}]);
        let others = others.as_list().unwrap().iter().cloned();
        texts.split('|').map(Value::from).chain(others).chain([Value::Float(-0.0)]).collect()
    }

    #[test]
    fn item_that_is_left_out_is_unequal_without_an_error_or_a_warning() {
        let mut left_out = 0;
        for constant in values() {
            let literal = constant.to_json().unwrap().replace("null", "none");
            // Only the engine evaluates the second.
            for rest in ["", " and missing|upper"] {
                let condition = Expr::compile(&format!("press == {literal}{rest}")).unwrap();
                let Some(selector) = condition.selector("item") else { continue };

                for value in values() {
                    let item = value!({"press": (value.clone())});
                    if !leaves_out(&selector, &item) {
                        continue;
                    }
                    left_out += 1;

                    let mut warnings = DataWarnings::default();
                    let result = warnings.collect(|| condition.eval_item("item", &item));
                    assert_eq!(result.unwrap(), Value::Bool(false), "{item} with {condition:?}");
                    assert!(
                        !warnings.collect(|| Comparison::Number.equal(&value, &constant)),
                        "{item} with {literal}"
                    );
                    assert_eq!(warnings.examples().count(), 0, "{item} with {condition:?}");
                }
            }
        }
        assert!(left_out > 500, "{left_out}");
    }

    #[test]
    fn names_and_numbers_are_told_apart_in_all_their_spellings() {
        for (condition, other) in [
            ("press == 'north'", value!("south")),
            ("press == '10.0.0.1'", value!("10.0.0.2")),
            ("press == 7", value!("8")),
            ("press == '7'", value!(8)),
            ("press == 7", value!(null)),
        ] {
            assert!(leaves_out(&selector(condition).unwrap(), &value!({"press": other})), "{condition}");
        }
    }

    #[test]
    fn only_a_leading_equality_with_a_constant_selects() {
        let expected = selector("tag.press == 'north'");
        assert!(expected.is_some());
        for same in ["('north') == item.tag['press']", "tag.press == 'north' and a > 1 and b"] {
            assert_eq!(selector(same), expected, "{same}");
        }

        for other in
            ["a > 1 and press == 'north'", "press == 'north' or a", "press == other", "press != 'north'"]
        {
            assert_eq!(selector(other), None, "{other}");
        }
    }

    #[test]
    fn item_whose_field_is_missing_or_in_doubt_is_not_left_out() {
        let selector = Selector::of_field(Some("tag.press"), &value!("north")).unwrap();
        assert!(leaves_out(&selector, &value!({"tag": {"press": "south"}})));

        for item in
            [value!({"tag": {}}), value!("south"), value!({"tag.press": "north", "tag": {"press": "south"}})]
        {
            assert!(!leaves_out(&selector, &item), "{item}");
        }
    }
}
