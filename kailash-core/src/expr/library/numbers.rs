//! Conversions, mathematics and the bits of integers. Text that holds a number counts as that number.

use minijinja::{Error, State, Value, filters, value::Kwargs};

use super::{Arguments, bad_value, bind, formats};
use crate::{
    expr::operators::{as_float, coerce_number, invalid_operation, items, number},
    reading::Number,
};

pub(super) fn real(value: &Value) -> Result<f64, Error> {
    number(value).map(as_float).filter(|x| x.is_finite()).ok_or_else(|| bad_value(value, "is not a number"))
}

pub(super) fn integer(value: &Value) -> Result<i128, Error> {
    match number(value) {
        Some(Number::Int(n)) => Ok(n),
        Some(Number::Float(x)) if x.fract() == 0.0 && x.abs() < i128::MAX as f64 => Ok(x as i128),
        _ => Err(bad_value(value, "is not an integer")),
    }
}

pub(in crate::expr) fn int(
    state: &State<'_, '_>,
    value: &Value,
    default: Option<Value>,
    base: Option<u32>,
    options: Kwargs,
) -> Result<Value, Error> {
    // The engine would turn `nan` into 0, and `inf` into its largest integer.
    let is_not_finite =
        value.as_str().is_some_and(|text| text.trim().parse().is_ok_and(|x: f64| !x.is_finite()));
    if is_not_finite && base.is_none() && !options.has("base") {
        return default.or(options.get("default")?).ok_or_else(|| bad_value(value, "is not a number"));
    }
    convert(value, "int", |value| filters::int(state, value, default, base, options))
}

pub(in crate::expr) fn float(
    state: &State<'_, '_>,
    value: &Value,
    default: Option<Value>,
    options: Kwargs,
) -> Result<Value, Error> {
    convert(value, "float", |value| filters::float(state, value, default, options))
}

/// Calls the engine's filter `name`, which reads neither spaces nor commas, and does not show what it rejects.
fn convert(
    value: &Value,
    name: &str,
    filter: impl FnOnce(&Value) -> Result<Value, Error>,
) -> Result<Value, Error> {
    let Some(text) = value.as_str() else { return filter(value) };
    let with_comma = text.contains(',').then(|| coerce_number(value.clone()).ok()).flatten();
    filter(&with_comma.unwrap_or_else(|| text.trim().into())).map_err(|error| match error.kind() {
        minijinja::ErrorKind::InvalidOperation => {
            bad_value(value, &format!("is not a number: `{name}(0)` replaces such a value with 0"))
        }
        _ => error,
    })
}

pub(in crate::expr) fn is_number(value: &Value) -> bool {
    number(value).is_some_and(|number| as_float(number).is_finite())
}

/// Returns a filter that applies `function`, and fails where that has no finite result.
pub(in crate::expr) fn unary(function: impl Fn(f64) -> f64) -> impl Fn(&Value) -> Result<f64, Error> {
    move |value| {
        let result = function(real(value)?);
        if result.is_finite() {
            Ok(result)
        } else {
            Err(bad_value(value, "is outside the domain of the function"))
        }
    }
}

pub(in crate::expr) fn log(value: &Value, base: Option<&Value>) -> Result<f64, Error> {
    match base.map(real).transpose()? {
        None => unary(f64::ln)(value),
        // Exact for powers of ten, unlike the quotient of two logarithms.
        Some(10.0) => unary(f64::log10)(value),
        Some(base) => unary(|x| x.log2() / base.log2())(value),
    }
}

pub(in crate::expr) fn atan2(y: &Value, x: &Value) -> Result<f64, Error> {
    Ok(real(y)?.atan2(real(x)?))
}

/// Returns a filter that rounds to an integer with `function`.
pub(in crate::expr) fn rounding(function: fn(f64) -> f64) -> impl Fn(&Value) -> Result<i128, Error> {
    move |value| match number(value) {
        Some(Number::Int(n)) => Ok(n),
        _ => integer(&function(real(value)?).into()),
    }
}

pub(in crate::expr) fn clamp(value: &Value, low: &Value, high: &Value) -> Result<f64, Error> {
    Ok(real(value)?.max(real(low)?).min(real(high)?))
}

fn sample(list: &Value) -> Result<Vec<f64>, Error> {
    let numbers = items(list)?.iter().map(real).collect::<Result<Vec<_>, _>>()?;
    if numbers.is_empty() {
        Err(invalid_operation("the list has no numbers".to_owned()))
    } else {
        Ok(numbers)
    }
}

pub(in crate::expr) fn average(list: &Value) -> Result<f64, Error> {
    sample(list).map(|numbers| numbers.iter().sum::<f64>() / numbers.len() as f64)
}

pub(in crate::expr) fn median(list: &Value) -> Result<f64, Error> {
    let mut numbers = sample(list)?;
    numbers.sort_unstable_by(f64::total_cmp);
    Ok(numbers[(numbers.len() - 1) / 2].midpoint(numbers[numbers.len() / 2]))
}

pub(in crate::expr) fn filesizeformat(value: &Value, arguments: Arguments) -> Result<String, Error> {
    Ok(minijinja_contrib::filters::filesizeformat(real(value)?, bind(&["binary"], arguments)?.get("binary")?))
}

pub(in crate::expr) fn pluralize(
    count: Value,
    singular: Option<Value>,
    plural: Option<Value>,
) -> Result<Value, Error> {
    minijinja_contrib::filters::pluralize(&coerce_number(count)?, singular, plural)
}

pub(in crate::expr) fn bin(value: &Value) -> Result<String, Error> {
    formats::format_value(&integer(value)?.into(), "#b")
}

/// Returns a filter that combines two integers with `operator`.
pub(in crate::expr) fn bitwise(
    operator: fn(i128, i128) -> i128,
) -> impl Fn(&Value, &Value) -> Result<i128, Error> {
    move |a, b| Ok(operator(integer(a)?, integer(b)?))
}

fn bit_position(value: &Value) -> Result<i128, Error> {
    let position = integer(value)?;
    if (0..64).contains(&position) {
        Ok(position)
    } else {
        Err(bad_value(value, "is not a bit from 0 to 63"))
    }
}

pub(in crate::expr) fn shift_left(value: &Value, bits: &Value) -> Result<i128, Error> {
    integer(value)?
        .checked_mul(1 << bit_position(bits)?)
        .ok_or_else(|| bad_value(value, "is too large to shift"))
}

pub(in crate::expr) fn shift_right(value: &Value, bits: &Value) -> Result<i128, Error> {
    Ok(integer(value)? >> bit_position(bits)?)
}

pub(in crate::expr) fn bit(value: &Value, position: &Value) -> Result<bool, Error> {
    Ok(shift_right(value, position)? & 1 == 1)
}
