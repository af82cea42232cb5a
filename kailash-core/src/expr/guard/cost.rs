//! Charges a call of a filter, test, function or method to the budget.

use minijinja::{Error, State, Value, value::ValueKind};

use super::{
    SCAN_BYTES_PER_STEP, byte_length,
    collections::{ITEM_BYTES, admit, tracked_bytes},
    scan, to_bounded_string,
};
use crate::expr::{
    budget::{self, COPY_BYTES_PER_STEP, ScratchScope},
    operators::invalid_operation,
};

/// The bytes of text that a filter converts in one step.
const CONVERT_BYTES_PER_STEP: usize = 4;

/// The cost model of a call. The arguments are charged before the call, and the result after it.
#[derive(Clone, Copy)]
pub(super) enum CallCost {
    /// Reads its text arguments once, and returns a small value or a part of an argument.
    Scan,
    /// Converts its arguments to text, and produces about this many times their length.
    Text(usize),
    /// Visits the items of its first argument. This many further arguments name an attribute, test or filter.
    Items(usize),
    /// Visits the items of all its arguments.
    AllItems,
    /// Is charged by a dedicated function.
    Custom(fn(&[Value]) -> Result<(), Error>),
}

pub(super) fn call(
    cost: CallCost,
    function: &Value,
    state: &mut State<'_, '_>,
    args: &[Value],
) -> Result<Value, Error> {
    let frame = ScratchScope::enter();
    if frame.is_too_deep() {
        return Err(invalid_operation("filter calls are nested too deeply".to_owned()));
    }
    budget::spend(2 + args.len())?;
    match cost {
        CallCost::Scan => {
            args.iter().try_for_each(scan)?;
            return function.call(state, args);
        }
        CallCost::Text(growth) => charge_text(args, growth).map(drop),
        CallCost::Items(names) => charge_items(args, names),
        CallCost::AllItems => charge_all_items(args),
        CallCost::Custom(charge) => charge(args),
    }?;
    let result = function.call(state, args)?;
    let is_nested = frame.is_nested();
    drop(frame);
    let length = byte_length(&result);
    budget::spend(length / SCAN_BYTES_PER_STEP)?;
    if is_nested && length < budget::LARGE_TEXT_BYTES {
        // The calling filter collects such results, and its list is charged only when it is complete.
        budget::scratch(length)?;
    }
    admit(result)
}

/// Returns the length of `value` as text. A list or map is formatted once to measure it, which fails if it is too long.
fn text_length(value: &Value) -> Result<usize, Error> {
    if value.as_object().is_some() {
        to_bounded_string(value).map(|text| text.len())
    } else {
        Ok(byte_length(value))
    }
}

/// Charges converting `args`, and returns their length.
fn charge_text(args: &[Value], growth: usize) -> Result<usize, Error> {
    let length = args.iter().map(text_length).sum::<Result<usize, _>>()?;
    budget::spend(length / CONVERT_BYTES_PER_STEP)?;
    budget::scratch(length.saturating_mul(growth)).map(|()| length)
}

/// Charges visiting and collecting the items of `value`, with `steps` for each.
pub(in crate::expr) fn charge_visit(value: &Value, steps: usize) -> Result<(), Error> {
    let count = value.as_object().and_then(|object| object.enumerator_len()).unwrap_or(byte_length(value));
    budget::spend(count.saturating_mul(steps).saturating_add(tracked_bytes(value) / COPY_BYTES_PER_STEP))?;
    budget::scratch(count.saturating_mul(3 * ITEM_BYTES))
}

fn charge_items(args: &[Value], names: usize) -> Result<(), Error> {
    let Some((list, others)) = args.split_first() else { return Ok(()) };
    // These strings are looked up in each item, and the arguments are copied for each item.
    let mut bytes_read = 0_usize;
    for (index, argument) in others.iter().enumerate() {
        bytes_read += if argument.is_kwargs() {
            text_length(&argument.get_attr("attribute")?)?
        } else if index < names {
            text_length(argument)?
        } else {
            byte_length(argument)
        };
    }
    charge_visit(list, 1 + others.len() / 2 + bytes_read / 16)
}

fn charge_all_items(args: &[Value]) -> Result<(), Error> {
    // Each key of chained maps is looked up in all of them.
    let maps = args.iter().filter(|argument| argument.kind() == ValueKind::Map).count();
    args.iter().try_for_each(|argument| charge_visit(argument, 2 + maps))
}

/// The separator is charged with the result.
pub(super) fn charge_join(args: &[Value]) -> Result<(), Error> {
    let options = args.iter().skip(1).filter(|argument| argument.is_kwargs());
    charge_items(&args.iter().take(1).chain(options).cloned().collect::<Vec<_>>(), 0)
}

pub(super) fn charge_reverse(args: &[Value]) -> Result<(), Error> {
    if args.iter().any(|argument| argument.as_object().is_some()) {
        charge_items(args, 0)
    } else {
        charge_text(args, 2).map(drop)
    }
}

/// Each character at either end is compared with each character of the second argument.
pub(super) fn charge_trim(args: &[Value]) -> Result<(), Error> {
    let length = charge_text(args, 3)?;
    let chars_len = args.get(1).map_or(Ok(0), text_length)?;
    budget::spend(length.saturating_mul(chars_len) / COPY_BYTES_PER_STEP)
}

pub(super) fn charge_split(args: &[Value]) -> Result<(), Error> {
    charge_text(args, 2)?;
    let input = args.first().and_then(Value::as_str).unwrap_or_default();
    let count = match args.get(1).and_then(Value::as_str) {
        Some(separator) => input.matches(separator).count(),
        None => input.split_whitespace().count(),
    };
    let max_splits = args.get(2).and_then(Value::as_usize).unwrap_or(usize::MAX);
    charge_pieces(count.min(max_splits), args)
}

pub(super) fn charge_lines(args: &[Value]) -> Result<(), Error> {
    charge_text(args, 2)?;
    charge_pieces(args.first().and_then(Value::as_str).unwrap_or_default().lines().count(), args)
}

fn charge_pieces(count: usize, args: &[Value]) -> Result<(), Error> {
    // Bytes that are not valid text are converted first, so their pieces were not counted.
    let raw = args.first().filter(|input| input.kind() == ValueKind::Bytes).map_or(0, byte_length);
    budget::scratch(count.max(raw).saturating_mul(ITEM_BYTES))
}

/// A pattern can name one argument many times, as in `%(name)s`.
pub(super) fn charge_format(args: &[Value]) -> Result<(), Error> {
    let length = charge_text(args, 3)?;
    let pattern = args.first().and_then(Value::as_str).unwrap_or_default();
    budget::spend(pattern.matches('%').count().saturating_mul(8))?;
    let values = length.saturating_sub(pattern.len());
    budget::ensure_capacity(pattern.matches("%(").count().saturating_mul(values))
}

/// The engine rounds by printing digits, more than a thousand for a negative or high precision.
pub(super) fn charge_round(args: &[Value]) -> Result<(), Error> {
    let precision = match args.get(1) {
        Some(options) if options.is_kwargs() => options.get_attr("precision")?.as_i64(),
        other => other.and_then(Value::as_i64),
    };
    budget::spend(if (0..=20).contains(&precision.unwrap_or(0)) { 4 } else { 200 })
}
