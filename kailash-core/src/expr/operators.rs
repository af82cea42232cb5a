//! Comparison and arithmetic operators, tests and filters that follow the comparison rule for text and numbers.
//!
//! [`rewrite`](super::rewrite) replaces the engine's operators with calls to those whose names start with `_`.

use std::{cmp::Ordering, sync::LazyLock};

use minijinja::{
    Environment, Error, ErrorKind, Expression,
    value::{Kwargs, Value, ValueIter, ValueKind},
};

use super::{
    budget,
    convert::from_jinja,
    guard::{self, check_text_len},
    library::durations,
    misses,
};
use crate::{
    reading::{Number, is_respelled, parse_boolean, text_equal},
    value::{
        comparison::{display_value, text_order},
        order_check::{number_to_match, record_unordered},
    },
};

/// Registers the filters and tests in `environment`.
pub(super) fn install(environment: &mut Environment<'_>) {
    environment.add_filter("_num", coerce_number);
    environment.add_filter("_add", add);
    environment.add_filter("_joined", join_texts);
    environment.add_filter("_times", times);
    environment.add_filter("_plus", add_coerced);
    environment.add_filter("_minus", subtract);
    environment.add_filter("_product", |a: Value, b: Value| product(&coerce_number(a)?, &coerce_number(b)?));
    environment.add_filter("_repeat", product);
    environment.add_filter("_chain", chain);
    for (names, test) in COMPARISON_TESTS {
        let strict = move |a: &Value, b: &Value| require_defined(a, b).and_then(|()| test(a, b));
        environment.add_test(names[0], strict);
        for name in &names[1..] {
            environment.add_test(*name, test);
        }
    }
    environment.add_test("contains", |haystack: &Value, needle: &Value| contains(needle, haystack));
    environment.add_test("odd", |value: &Value| remainder(value, 2) == Some(1));
    environment.add_test("even", |value: &Value| remainder(value, 2) == Some(0));
}

type ComparisonTest = fn(&Value, &Value) -> Result<bool, Error>;

/// The comparisons. The first name is for the operator, which fails on undefined operands; the others are the Jinja2
/// names, or replace those between two fields.
const COMPARISON_TESTS: [(&[&str], ComparisonTest); 14] = [
    (&["_eq", "eq", "equalto", "=="], |a, b| guard::compare(a, b).map(|()| equal(a, b))),
    (&["_ne", "ne", "!="], |a, b| guard::compare(a, b).map(|()| !equal(a, b))),
    (&["_eq_fields", "_is_eq_fields"], equal_fields),
    (&["_ne_fields", "_is_ne_fields"], |a, b| equal_fields(a, b).map(|equal| !equal)),
    (&["_eq_python"], equal_in_python),
    (&["_ne_python"], |a, b| equal_in_python(a, b).map(|equal| !equal)),
    (&["_lt", "lt", "lessthan", "<"], |a, b| ordered(a, b, Ordering::is_lt)),
    (&["_le", "le", "<="], |a, b| ordered(a, b, Ordering::is_le)),
    (&["_gt", "gt", "greaterthan", ">"], |a, b| ordered(a, b, Ordering::is_gt)),
    (&["_ge", "ge", ">="], |a, b| ordered(a, b, Ordering::is_ge)),
    (&["_in", "in"], contains),
    (&["_not_in"], |a, b| contains(a, b).map(|found| !found)),
    (&["_in_fields", "_is_in_fields"], contains_field),
    (&["_not_in_fields"], |a, b| contains_field(a, b).map(|found| !found)),
];

/// Whether `a` and `b` are comparable and their order satisfies `predicate`.
fn ordered(a: &Value, b: &Value, predicate: fn(Ordering) -> bool) -> Result<bool, Error> {
    guard::walk(a)?;
    guard::walk(b)?;
    let order = order(a, b);
    if order.is_none()
        && let Some((a, b)) = scalar(a).zip(scalar(b))
    {
        record_unordered(&a, &b);
    }
    Ok(order.is_some_and(predicate))
}

/// Converts `value` for a warning, unless that would copy a container or a long text.
fn scalar(value: &Value) -> Option<crate::Value> {
    let is_small =
        value.is_number() || value.as_str().is_some_and(|text| text.len() < budget::LARGE_TEXT_BYTES);
    is_small.then(|| from_jinja(value))?
}

fn require_defined(a: &Value, b: &Value) -> Result<(), Error> {
    if a.is_undefined() || b.is_undefined() { Err(ErrorKind::UndefinedError.into()) } else { Ok(()) }
}

/// Returns `value` as a number, parsing it if it is text.
pub(super) fn number(value: &Value) -> Option<Number> {
    match value.kind() {
        ValueKind::Number if value.is_integer() => i128::try_from(value.clone()).ok().map(Number::Int),
        ValueKind::Number => f64::try_from(value.clone()).ok().map(Number::Float),
        ValueKind::String => guard::scan(value).ok().and_then(|()| Number::parse(value.as_str()?)),
        _ => None,
    }
}

fn to_value(number: Number) -> Value {
    match number {
        Number::Int(n) => i64::try_from(n).map_or_else(|_| Value::from(n), Value::from),
        Number::Float(x) => Value::from(x),
    }
}

/// Whether `a == b`. Values other than text use the engine's equality.
pub(super) fn equal(a: &Value, b: &Value) -> bool {
    match (a.kind(), b.kind()) {
        (ValueKind::String, ValueKind::String) => {
            a.as_str().zip(b.as_str()).is_some_and(|(a, b)| text_equal(a, b))
        }
        (ValueKind::Number | ValueKind::Bool, ValueKind::String) => equal(b, a),
        (ValueKind::String, ValueKind::Bool) => {
            guard::scan(a).ok().and_then(|()| parse_boolean(a.as_str()?)) == Some(b.is_true())
        }
        (ValueKind::String, ValueKind::Number) => {
            let parsed = guard::scan(a).ok().and_then(|()| number_to_match(a.as_str()?));
            parsed.zip(number(b)).and_then(|(a, b)| a.order(b)) == Some(Ordering::Equal)
        }
        _ => a == b,
    }
}

/// `a == b` where both come from input data.
fn equal_fields(a: &Value, b: &Value) -> Result<bool, Error> {
    guard::compare(a, b)?;
    refuse_respelled(a, b)?;
    Ok(equal(a, b))
}

/// Fails for texts such as `10` and `10.0`. As amounts they are equal, and as versions or positions they are not.
fn refuse_respelled(a: &Value, b: &Value) -> Result<(), Error> {
    match a.as_str().zip(b.as_str()) {
        Some((a, b)) if is_respelled(a, b) => Err(invalid_operation(format!(
            "`{a}` and `{b}` are different texts for one number: write `a|float == b` to compare their values, `a|string == b` to compare the texts"
        ))),
        _ => Ok(()),
    }
}

fn equal_in_python(a: &Value, b: &Value) -> Result<bool, Error> {
    guard::compare(a, b)?;
    let has_boolean = a.kind() == ValueKind::Bool || b.kind() == ValueKind::Bool;
    Ok(if has_boolean { a == b } else { equal(a, b) })
}

/// Returns the order of `a` and `b`, if they are comparable. Booleans count as 0 and 1, as in Jinja2.
pub(super) fn order(a: &Value, b: &Value) -> Option<Ordering> {
    match (a.kind(), b.kind()) {
        (ValueKind::String, ValueKind::String) => Some(text_order(a.as_str()?, b.as_str()?)),
        (ValueKind::String | ValueKind::Number, ValueKind::String | ValueKind::Number) => {
            number(a)?.order(number(b)?)
        }
        (ValueKind::Bool | ValueKind::Number, ValueKind::Bool | ValueKind::Number) => a.partial_cmp(b),
        (ValueKind::None | ValueKind::Undefined, _) => None,
        (ValueKind::Seq, ValueKind::Seq) => list_order(a, b),
        (left, right) if left == right => a.partial_cmp(b),
        _ => None,
    }
}

/// Orders two lists by their first differing items, then by length.
fn list_order(a: &Value, b: &Value) -> Option<Ordering> {
    for (a, b) in a.try_iter().ok()?.zip(b.try_iter().ok()?) {
        match order(&a, &b) {
            Some(Ordering::Equal) => {}
            None if a.is_none() && b.is_none() => {}
            order => return order,
        }
    }
    Some(a.len().cmp(&b.len()))
}

/// Whether `needle` is in `haystack`, as a list item, a map key or a substring.
fn contains(needle: &Value, haystack: &Value) -> Result<bool, Error> {
    match haystack.kind() {
        ValueKind::Undefined => Ok(false),
        ValueKind::String => {
            guard::scan(haystack)?;
            let haystack = haystack.as_str().unwrap_or_default();
            match needle.as_str() {
                Some(text) => guard::scan(needle).map(|()| haystack.contains(text)),
                None => Ok(haystack.contains(&guard::to_bounded_string(needle)?)),
            }
        }
        ValueKind::Map => {
            guard::walk(needle)?;
            let found = haystack.get_item(needle).unwrap_or_default();
            misses::dismiss(&found);
            Ok(!found.is_undefined())
        }
        ValueKind::Seq | ValueKind::Iterable => {
            for item in haystack.try_iter()?.checked() {
                let item = item?;
                budget::spend(1)?;
                guard::compare(needle, &item)?;
                if equal(needle, &item) {
                    return Ok(true);
                }
            }
            Ok(false)
        }
        kind => {
            Err(invalid_operation(format!("`in` needs a list, map or text on its right side, not {kind}")))
        }
    }
}

/// `needle in haystack` where both come from input data. Another spelling of a number matters only without a match.
fn contains_field(needle: &Value, haystack: &Value) -> Result<bool, Error> {
    if needle.kind() != ValueKind::String || haystack.kind() != ValueKind::Seq {
        return contains(needle, haystack);
    }

    let mut refusal = Ok(());
    for item in haystack.try_iter()?.checked() {
        let item = item?;
        budget::spend(1)?;
        guard::compare(needle, &item)?;
        if equal(needle, &item) {
            return Ok(true);
        }
        refusal = refusal.and_then(|()| refuse_respelled(needle, &item));
    }
    refusal.map(|()| false)
}

/// Converts a text operand to a number. Other values pass through to the operator.
pub(super) fn coerce_number(value: Value) -> Result<Value, Error> {
    match value.kind() {
        ValueKind::String => number(&value).map(to_value).ok_or_else(|| not_a_number(&value)),
        _ => Ok(value),
    }
}

/// `a + b` where both operands come from input data.
fn add(a: Value, b: Value) -> Result<Value, Error> {
    match (a.kind(), b.kind()) {
        (ValueKind::String, ValueKind::String) => {
            let left = a.as_str().unwrap_or_default();
            let right = b.as_str().unwrap_or_default();
            if number(&a).is_some() && number(&b).is_some() {
                let message = format!(
                    "`{left}` + `{right}` are texts that hold numbers: write `a|float + b|float` to add them, `a ~ b` to join them"
                );
                return Err(invalid_operation(message));
            }
            concat(left, right)
        }
        _ => add_coerced(a, b),
    }
}

/// `a + b` where text is a time or a number.
fn add_coerced(a: Value, b: Value) -> Result<Value, Error> {
    durations::sum(&a, &b).unwrap_or_else(|| plus(&coerce_number(a)?, &coerce_number(b)?))
}

/// `a - b` where text is a time or a number. The engine handles booleans and produces the error messages.
fn subtract(a: Value, b: Value) -> Result<Value, Error> {
    let difference = match (number(&a), number(&b)) {
        (Some(Number::Int(x)), Some(Number::Int(y))) => {
            x.checked_sub(y).map(|n| Ok(to_value(Number::Int(n))))
        }
        (Some(x), Some(y)) => Some(Ok(Value::from(as_float(x) - as_float(y)))),
        _ => durations::difference(&a, &b),
    };
    difference.unwrap_or_else(|| eval_with_engine(&MINUS, &coerce_number(a)?, &coerce_number(b)?))
}

/// `a + b + c` where an operand is literal text. Strings are concatenated, even if they are numeric.
#[expect(clippy::needless_pass_by_value, reason = "the engine passes arguments by value")]
fn join_texts(first: Value, rest: minijinja::value::Rest<Value>) -> Result<Value, Error> {
    rest.iter().try_fold(first, |sum, part| {
        require_defined(&sum, part)?;
        match (sum.as_str(), part.as_str()) {
            (Some(sum), Some(part)) => concat(sum, part),
            _ => plus(&sum, part),
        }
    })
}

fn concat(a: &str, b: &str) -> Result<Value, Error> {
    check_text_len(a.len().saturating_add(b.len()))?;
    guard::concat_texts(&[a, b])
}

/// Adds two numbers, strings or lists. The engine handles booleans and produces the error messages.
fn plus(a: &Value, b: &Value) -> Result<Value, Error> {
    if !(a.is_number() && b.is_number()) {
        return match (a.kind(), b.kind()) {
            (ValueKind::Seq, ValueKind::Seq) if a.is_tuple() == b.is_tuple() => guard::concatenated(a, b),
            (ValueKind::String, ValueKind::String) => {
                concat(a.as_str().unwrap_or_default(), b.as_str().unwrap_or_default())
            }
            _ => eval_with_engine(&PLUS, a, b),
        };
    }
    match (number(a), number(b)) {
        (Some(Number::Int(a)), Some(Number::Int(b))) => {
            let sum = a.checked_add(b).ok_or_else(|| invalid_operation(format!("{a} + {b} is too large")))?;
            Ok(to_value(Number::Int(sum)))
        }
        (Some(x), Some(y)) => Ok(Value::from(as_float(x) + as_float(y))),
        _ => eval_with_engine(&PLUS, a, b),
    }
}

/// `a * b` where the meaning depends on the values: non-numeric text is repeated, everything else is multiplied.
fn times(a: &Value, b: &Value) -> Result<Value, Error> {
    require_defined(a, b)?;
    for (text, count) in [(a, b), (b, a)] {
        if let (Some(_), None, Some(Number::Int(count))) = (text.as_str(), number(text), number(count)) {
            return product(text, &to_value(Number::Int(count)));
        }
    }
    product(&coerce_number(a.clone())?, &coerce_number(b.clone())?)
}

/// Multiplies two numbers, or repeats a string or list. The engine handles booleans and produces the error messages.
fn product(a: &Value, b: &Value) -> Result<Value, Error> {
    if a.is_number() && b.is_number() {
        return match (number(a), number(b)) {
            (Some(Number::Int(x)), Some(Number::Int(y))) => match x.checked_mul(y) {
                Some(product) => Ok(to_value(Number::Int(product))),
                None => eval_with_engine(&TIMES, a, b),
            },
            (Some(x), Some(y)) => Ok(Value::from(as_float(x) * as_float(y))),
            _ => eval_with_engine(&TIMES, a, b),
        };
    }
    for (operand, count) in [(a, b), (b, a)] {
        match (operand.as_str(), count.as_usize()) {
            (Some(text), Some(count)) => {
                check_text_len(text.len().saturating_mul(count))?;
                return guard::admit(text.repeat(count).into());
            }
            (None, Some(count)) if operand.kind() == ValueKind::Seq => {
                return guard::repeated(operand, count);
            }
            _ => {}
        }
    }
    eval_with_engine(&TIMES, a, b)
}

#[expect(clippy::cast_precision_loss, reason = "a product with a double is a double")]
pub(super) fn as_float(number: Number) -> f64 {
    match number {
        Number::Int(n) => n as f64,
        Number::Float(x) => x,
    }
}

/// An operator of the engine, as an expression of `a` and `b`.
type EngineOperator = LazyLock<Option<Expression<'static, 'static>>>;

static PLAIN_ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(Environment::empty);
static PLUS: EngineOperator = LazyLock::new(|| PLAIN_ENVIRONMENT.compile_expression("a + b").ok());
static MINUS: EngineOperator = LazyLock::new(|| PLAIN_ENVIRONMENT.compile_expression("a - b").ok());
static TIMES: EngineOperator = LazyLock::new(|| PLAIN_ENVIRONMENT.compile_expression("a * b").ok());

fn eval_with_engine(operator: &EngineOperator, a: &Value, b: &Value) -> Result<Value, Error> {
    let operator = operator
        .as_ref()
        .ok_or_else(|| invalid_operation("internal: the built-in operator is unavailable".to_owned()))?;
    budget::spend(32)?;
    operator.eval(minijinja::context!(a, b))
}

/// `a < b < c`, with the test name of each comparison between its operands.
#[expect(clippy::needless_pass_by_value, reason = "the engine passes arguments by value")]
fn chain(first: Value, rest: minijinja::value::Rest<Value>) -> Result<bool, Error> {
    let mut left = first;
    for pair in rest.chunks_exact(2) {
        let name = pair[0].as_str().unwrap_or_default();
        let (_, test) = COMPARISON_TESTS
            .iter()
            .find(|(names, _)| names[0] == name)
            .ok_or_else(|| invalid_operation(format!("unknown comparison {name}")))?;
        require_defined(&left, &pair[1])?;
        if !test(&left, &pair[1])? {
            return Ok(false);
        }
        left = pair[1].clone();
    }
    Ok(true)
}

fn remainder(value: &Value, divisor: i128) -> Option<i128> {
    match number(value)? {
        Number::Int(n) => Some(n.rem_euclid(divisor)),
        Number::Float(_) => None,
    }
}

/// Returns the items of a list, each of which must be defined.
pub(super) fn items(list: &Value) -> Result<Vec<Value>, Error> {
    if list.is_undefined() {
        return Err(ErrorKind::UndefinedError.into());
    }
    let items: ValueIter = list.try_iter()?;
    items.checked().map(|item| item.and_then(defined_item)).collect()
}

fn defined_item(item: Value) -> Result<Value, Error> {
    if item.is_undefined() { Err(ErrorKind::UndefinedError.into()) } else { Ok(item) }
}

/// Returns the value under `path` in `item`, such as `address.0.city`, or undefined if there is none.
pub(super) fn lookup_path(item: &Value, path: &str) -> Value {
    path.split('.').fold(item.clone(), |parent, name| {
        let child = match name.parse::<usize>() {
            Ok(index) => parent.get_item_by_index(index),
            Err(_) => parent.get_attr(name),
        };
        child.unwrap_or_default()
    })
}

/// Sums the items, or an attribute that some items may lack.
#[expect(clippy::needless_pass_by_value, reason = "the engine passes arguments by value")]
pub(super) fn sum(
    list: &Value,
    attribute: Option<&str>,
    start: Option<Value>,
    options: Kwargs,
) -> Result<Value, Error> {
    let attribute =
        attribute.map_or_else(|| options.get::<Option<&str>>("attribute"), |name| Ok(Some(name)))?;
    let start = start.map_or_else(|| options.get::<Option<Value>>("start"), |start| Ok(Some(start)))?;
    options.assert_all_used()?;
    let mut items = items(list)?;
    if let Some(name) = attribute {
        let total = items.len();
        items =
            items.iter().map(|item| lookup_path(item, name)).filter(|part| !part.is_undefined()).collect();
        if items.is_empty() && total > 0 {
            return Err(invalid_operation(format!("no item has a field `{name}`")));
        }
    }
    items.into_iter().try_fold(start.unwrap_or_else(|| Value::from(0)), |sum, item| {
        if sum.is_number() && item.is_none() {
            return Err(invalid_operation("null is not a number".to_owned()));
        }
        match (sum.kind(), item.kind()) {
            (ValueKind::String, _) => {
                guard::concat_texts(&[sum.as_str().unwrap_or_default(), &guard::to_bounded_string(&item)?])
            }
            _ => plus(&sum, &coerce_number(item)?),
        }
    })
}

fn not_a_number(value: &Value) -> Error {
    invalid_operation(format!(
        "{} is not a number",
        from_jinja(value).map_or_else(|| value.to_string(), |value| display_value(&value))
    ))
}

pub(super) fn invalid_operation(message: String) -> Error {
    Error::new(ErrorKind::InvalidOperation, message)
}
