//! Makes the conditions of the engine read texts such as `false`, `off` and `0` as false.

use std::borrow::Cow;

use minijinja::{Environment, Error, State, Value, filters};

use super::{guard, library::Arguments};
use crate::reading::text_holds;

/// The test that `select` and its relatives apply if they are given none.
const HOLDS: &str = "_holds";

pub(super) fn install(environment: &mut Environment<'_>) {
    environment.add_test(HOLDS, holds);
    environment.add_filter("_truth", for_engine);
}

/// As [`crate::Value::is_truthy`].
pub(super) fn holds(value: &Value) -> Result<bool, Error> {
    guard::scan(value)?;
    Ok(value.as_str().map_or_else(|| value.is_true(), text_holds))
}

/// Replaces a text that is false with `false`. Other values pass, because `and` and `or` return an operand.
fn for_engine(value: Value) -> Result<Value, Error> {
    let is_false_text = value.as_str().is_some_and(|text| !text.is_empty()) && !holds(&value)?;
    Ok(if is_false_text { false.into() } else { value })
}

pub(super) fn select(
    state: &mut State<'_, '_>,
    list: Value,
    test: Option<Cow<'_, str>>,
    arguments: Arguments,
) -> Result<Vec<Value>, Error> {
    filters::select(state, list, test.or(Some(HOLDS.into())), arguments)
}

pub(super) fn reject(
    state: &mut State<'_, '_>,
    list: Value,
    test: Option<Cow<'_, str>>,
    arguments: Arguments,
) -> Result<Vec<Value>, Error> {
    filters::reject(state, list, test.or(Some(HOLDS.into())), arguments)
}

pub(super) fn selectattr(
    state: &mut State<'_, '_>,
    list: Value,
    field: Cow<'_, str>,
    test: Option<Cow<'_, str>>,
    arguments: Arguments,
) -> Result<Vec<Value>, Error> {
    filters::selectattr(state, list, field, test.or(Some(HOLDS.into())), arguments)
}

pub(super) fn rejectattr(
    state: &mut State<'_, '_>,
    list: Value,
    field: Cow<'_, str>,
    test: Option<Cow<'_, str>>,
    arguments: Arguments,
) -> Result<Vec<Value>, Error> {
    filters::rejectattr(state, list, field, test.or(Some(HOLDS.into())), arguments)
}
