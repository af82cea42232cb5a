//! Operators, tests and filters that compare or compute, by the rule for text and numbers.
//!
//! [`rewrite`](super::rewrite) calls those whose names begin with `_` in place of the engine's operators.

use std::{cmp::Ordering, sync::LazyLock};

use minijinja::{
    Environment, Error, ErrorKind, Expression,
    value::{Kwargs, Value, ValueIter, ValueKind},
};

use super::{
    budget,
    convert::from_jinja,
    guard::{self, within},
};
use crate::value::{
    comparison::{shown, text_order},
    number::Number,
};

/// Puts them into `environment`.
pub(super) fn install(environment: &mut Environment<'_>) {
    environment.add_filter("_num", number_of);
    environment.add_filter("_add", add);
    environment.add_filter("_joined", joined);
    environment.add_filter("_times", times);
    environment.add_filter("_plus", |a: Value, b: Value| plus(&number_of(a)?, &number_of(b)?));
    environment.add_filter("_product", |a: Value, b: Value| product(&number_of(a)?, &number_of(b)?));
    environment.add_filter("_repeat", product);
    environment.add_filter("_chain", chain);
    for (names, test) in TESTS {
        let strict = move |a: &Value, b: &Value| defined(a, b).and_then(|()| test(a, b));
        environment.add_test(names[0], strict);
        for name in &names[1..] {
            environment.add_test(*name, test);
        }
    }
    environment.add_test("odd", |value: &Value| remainder(value, 2) == Some(1));
    environment.add_test("even", |value: &Value| remainder(value, 2) == Some(0));
}

type Test = fn(&Value, &Value) -> Result<bool, Error>;

/// The comparisons: first the name for the operator, which fails for what is not defined, then those of Jinja2.
const TESTS: [(&[&str], Test); 8] = [
    (&["_eq", "eq", "equalto", "=="], |a, b| guard::compare(a, b).map(|()| equal(a, b))),
    (&["_ne", "ne", "!="], |a, b| guard::compare(a, b).map(|()| !equal(a, b))),
    (&["_lt", "lt", "lessthan", "<"], |a, b| ordered(a, b, Ordering::is_lt)),
    (&["_le", "le", "<="], |a, b| ordered(a, b, Ordering::is_le)),
    (&["_gt", "gt", "greaterthan", ">"], |a, b| ordered(a, b, Ordering::is_gt)),
    (&["_ge", "ge", ">="], |a, b| ordered(a, b, Ordering::is_ge)),
    (&["_in", "in"], contains),
    (&["_not_in"], |a, b| contains(a, b).map(|found| !found)),
];

/// Whether `a` and `b` have an order, and it is the `wanted` one.
fn ordered(a: &Value, b: &Value, wanted: fn(Ordering) -> bool) -> Result<bool, Error> {
    guard::walk(a)?;
    guard::walk(b)?;
    Ok(order(a, b).is_some_and(wanted))
}

fn defined(a: &Value, b: &Value) -> Result<(), Error> {
    if a.is_undefined() || b.is_undefined() { Err(ErrorKind::UndefinedError.into()) } else { Ok(()) }
}

/// The number that `value` is or holds as text.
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

/// Whether `a == b`. What is neither text nor a number is equal as the engine sees it.
fn equal(a: &Value, b: &Value) -> bool {
    match (a.kind(), b.kind()) {
        (ValueKind::String, ValueKind::Number) | (ValueKind::Number, ValueKind::String) => {
            let order = number(a).zip(number(b)).and_then(|(a, b)| a.order(b));
            order == Some(Ordering::Equal)
        }
        _ => a == b,
    }
}

/// The order of `a` and `b`, if there is one between them. Truth values count as 0 and 1, as in Jinja2.
pub(super) fn order(a: &Value, b: &Value) -> Option<Ordering> {
    match (a.kind(), b.kind()) {
        (ValueKind::String, ValueKind::String) => Some(text_order(a.as_str()?, b.as_str()?)),
        (ValueKind::String | ValueKind::Number, ValueKind::String | ValueKind::Number) => {
            number(a)?.order(number(b)?)
        }
        (ValueKind::Bool | ValueKind::Number, ValueKind::Bool | ValueKind::Number) => a.partial_cmp(b),
        (ValueKind::None | ValueKind::Undefined, _) => None,
        (ValueKind::Seq, ValueKind::Seq) => list_order(a, b),
        (one, other) if one == other => a.partial_cmp(b),
        _ => None,
    }
}

/// The order of two lists: that of their first items that differ, else that of their lengths.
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

/// Whether `part` is in `whole`: an item of a list, a key of a map, a part of text.
fn contains(part: &Value, whole: &Value) -> Result<bool, Error> {
    match whole.kind() {
        ValueKind::Undefined => Ok(false),
        ValueKind::String => {
            guard::scan(whole)?;
            let whole = whole.as_str().unwrap_or_default();
            match part.as_str() {
                Some(text) => guard::scan(part).map(|()| whole.contains(text)),
                None => Ok(whole.contains(&guard::printed(part)?)),
            }
        }
        ValueKind::Map => {
            guard::walk(part).map(|()| whole.get_item(part).is_ok_and(|found| !found.is_undefined()))
        }
        ValueKind::Seq | ValueKind::Iterable => {
            for item in whole.try_iter()?.checked() {
                let item = item?;
                budget::spend(1)?;
                guard::compare(part, &item)?;
                if equal(part, &item) {
                    return Ok(true);
                }
            }
            Ok(false)
        }
        kind => Err(refused(format!("`in` wants a list, map or text on its right side, not {kind}"))),
    }
}

/// The operand of an operator for numbers; what is no text is left to the operator.
fn number_of(value: Value) -> Result<Value, Error> {
    match value.kind() {
        ValueKind::String => number(&value).map(to_value).ok_or_else(|| not_a_number(&value)),
        _ => Ok(value),
    }
}

/// `a + b` of two values of the data.
fn add(a: Value, b: Value) -> Result<Value, Error> {
    match (a.kind(), b.kind()) {
        (ValueKind::String, ValueKind::String) => {
            let (left, right) = (a.as_str().unwrap_or_default(), b.as_str().unwrap_or_default());
            if number(&a).is_some() && number(&b).is_some() {
                let message = format!(
                    "`{left}` + `{right}` are texts that hold numbers: write `a|float + b|float` to add them, `a ~ b` to join them"
                );
                return Err(refused(message));
            }
            concat(left, right)
        }
        _ => plus(&number_of(a)?, &number_of(b)?),
    }
}

/// `a + b + c` with written text among them: texts are joined, even if they hold numbers.
#[expect(clippy::needless_pass_by_value, reason = "the engine hands arguments over by value")]
fn joined(first: Value, rest: minijinja::value::Rest<Value>) -> Result<Value, Error> {
    rest.iter().try_fold(first, |sum, part| {
        defined(&sum, part)?;
        match (sum.as_str(), part.as_str()) {
            (Some(sum), Some(part)) => concat(sum, part),
            _ => plus(&sum, part),
        }
    })
}

fn concat(a: &str, b: &str) -> Result<Value, Error> {
    within(a.len().saturating_add(b.len()))?;
    guard::joined_text(&[a, b])
}

/// The sum of two numbers, texts or lists. The engine adds truth values and words the errors.
fn plus(a: &Value, b: &Value) -> Result<Value, Error> {
    if !(a.is_number() && b.is_number()) {
        return match (a.kind(), b.kind()) {
            (ValueKind::Seq, ValueKind::Seq) if a.is_tuple() == b.is_tuple() => guard::concatenated(a, b),
            (ValueKind::String, ValueKind::String) => {
                concat(a.as_str().unwrap_or_default(), b.as_str().unwrap_or_default())
            }
            _ => by_engine(&PLUS, a, b),
        };
    }
    match (number(a), number(b)) {
        (Some(Number::Int(a)), Some(Number::Int(b))) => {
            let sum = a.checked_add(b).ok_or_else(|| refused(format!("{a} + {b} is too large")))?;
            Ok(to_value(Number::Int(sum)))
        }
        _ => Ok(Value::from(f64::try_from(a.clone())? + f64::try_from(b.clone())?)),
    }
}

/// `a * b` where only the values tell what is meant: text that holds no number is repeated, all else multiplied.
fn times(a: &Value, b: &Value) -> Result<Value, Error> {
    defined(a, b)?;
    for (text, count) in [(a, b), (b, a)] {
        if let (Some(_), None, Some(Number::Int(count))) = (text.as_str(), number(text), number(count)) {
            return product(text, &to_value(Number::Int(count)));
        }
    }
    product(&number_of(a.clone())?, &number_of(b.clone())?)
}

/// The product of two numbers, or a text or list repeated. The engine multiplies truth values and words the errors.
fn product(a: &Value, b: &Value) -> Result<Value, Error> {
    if a.is_number() && b.is_number() {
        return match (number(a), number(b)) {
            (Some(Number::Int(x)), Some(Number::Int(y))) => match x.checked_mul(y) {
                Some(product) => Ok(to_value(Number::Int(product))),
                None => by_engine(&TIMES, a, b),
            },
            (Some(x), Some(y)) => Ok(Value::from(as_float(x) * as_float(y))),
            _ => by_engine(&TIMES, a, b),
        };
    }
    for (whole, count) in [(a, b), (b, a)] {
        match (whole.as_str(), count.as_usize()) {
            (Some(text), Some(count)) => {
                within(text.len().saturating_mul(count))?;
                return guard::admit(text.repeat(count).into());
            }
            (None, Some(count)) if whole.kind() == ValueKind::Seq => return guard::repeated(whole, count),
            _ => {}
        }
    }
    by_engine(&TIMES, a, b)
}

#[expect(clippy::cast_precision_loss, reason = "a product with a double is a double")]
fn as_float(number: Number) -> f64 {
    match number {
        Number::Int(n) => n as f64,
        Number::Float(x) => x,
    }
}

/// An operator of the engine, as an expression of `a` and `b`.
type Operator = LazyLock<Option<Expression<'static, 'static>>>;

static PLAIN: LazyLock<Environment<'static>> = LazyLock::new(Environment::empty);
static PLUS: Operator = LazyLock::new(|| PLAIN.compile_expression("a + b").ok());
static TIMES: Operator = LazyLock::new(|| PLAIN.compile_expression("a * b").ok());

fn by_engine(operator: &Operator, a: &Value, b: &Value) -> Result<Value, Error> {
    let operator = operator.as_ref().ok_or_else(|| refused("the operator is not known".to_owned()))?;
    budget::spend(32)?;
    operator.eval(minijinja::context!(a, b))
}

/// `a < b < c`, with the comparisons as the names of tests between the operands.
#[expect(clippy::needless_pass_by_value, reason = "the engine hands arguments over by value")]
fn chain(first: Value, rest: minijinja::value::Rest<Value>) -> Result<bool, Error> {
    let mut left = first;
    for pair in rest.chunks_exact(2) {
        let name = pair[0].as_str().unwrap_or_default();
        let (_, test) = TESTS
            .iter()
            .find(|(names, _)| names[0] == name)
            .ok_or_else(|| refused(format!("unknown comparison {name}")))?;
        defined(&left, &pair[1])?;
        if !test(&left, &pair[1])? {
            return Ok(false);
        }
        left = pair[1].clone();
    }
    Ok(true)
}

fn remainder(value: &Value, by: i128) -> Option<i128> {
    match number(value)? {
        Number::Int(n) => Some(n.rem_euclid(by)),
        Number::Float(_) => None,
    }
}

/// The items of a list, each of which must be defined.
pub(super) fn items(list: &Value) -> Result<Vec<Value>, Error> {
    if list.is_undefined() {
        return Err(ErrorKind::UndefinedError.into());
    }
    let items: ValueIter = list.try_iter()?;
    items.checked().map(|item| item.and_then(there)).collect()
}

fn there(item: Value) -> Result<Value, Error> {
    if item.is_undefined() { Err(ErrorKind::UndefinedError.into()) } else { Ok(item) }
}

/// What stands under `path` in `item`, such as `address.0.city`; not defined if nothing does.
pub(super) fn part(item: &Value, path: &str) -> Value {
    path.split('.').fold(item.clone(), |whole, name| {
        let found = match name.parse::<usize>() {
            Ok(index) => whole.get_item_by_index(index),
            Err(_) => whole.get_attr(name),
        };
        found.unwrap_or_default()
    })
}

/// The sum of the items, or of an attribute that items may lack.
#[expect(clippy::needless_pass_by_value, reason = "the engine hands arguments over by value")]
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
        let all = items.len();
        items = items.iter().map(|item| part(item, name)).filter(|part| !part.is_undefined()).collect();
        if items.is_empty() && all > 0 {
            return Err(refused(format!("no item has a field `{name}`")));
        }
    }
    items.into_iter().try_fold(start.unwrap_or_else(|| Value::from(0)), |sum, item| {
        if sum.is_number() && item.is_none() {
            return Err(refused("null is not a number".to_owned()));
        }
        match (sum.kind(), item.kind()) {
            (ValueKind::String, _) => {
                guard::joined_text(&[sum.as_str().unwrap_or_default(), &guard::printed(&item)?])
            }
            _ => plus(&sum, &number_of(item)?),
        }
    })
}

fn not_a_number(value: &Value) -> Error {
    refused(format!(
        "{} is not a number",
        from_jinja(value).map_or_else(|| value.to_string(), |value| shown(&value))
    ))
}

pub(super) fn refused(message: String) -> Error {
    Error::new(ErrorKind::InvalidOperation, message)
}
