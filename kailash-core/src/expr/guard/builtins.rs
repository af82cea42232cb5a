//! The list of allowed filters, tests and functions, with what each call costs.

use minijinja::{
    Environment, Error, State, Value, filters, functions, tests,
    value::{Rest, ValueKind, ValueOrKwargs},
};

use super::{
    SCANNED_PER_STEP, byte_length,
    made::{ITEM, Shape, admit, made_bytes},
    printed, scan, syntax,
};
use crate::expr::{
    budget::{self, COPIED_PER_STEP, Scratch},
    limits,
    operators::{self, refused},
    output, sorting,
};

/// The bytes of text that a filter converts in one step.
const CONVERTED_PER_STEP: usize = 4;
/// The most entries that a namespace starts with. The engine copies its names whenever it asks for its length.
const MAX_NAMESPACE: usize = 1000;

/// How the cost of a call follows from its arguments. It is charged before the call, and the result after it.
#[derive(Clone, Copy)]
enum Cost {
    /// Reads its texts once, and returns a small value or a part of an argument.
    Scan,
    /// Converts its arguments to text, and makes text of about this many times their length.
    Text(usize),
    /// Visits the items of its first argument. This many further arguments name an attribute, test or filter.
    Items(usize),
    /// Visits the items of all its arguments.
    AllItems,
    /// Has a function of its own.
    Custom(fn(&[Value]) -> Result<(), Error>),
}

macro_rules! table {
    ($($cost:expr => { $($($name:literal)|+ : $function:expr),* $(,)? })*) => {
        [$($((&[$($name),+][..], $cost, Value::from_function($function))),*),*]
    };
}

/// Adds them to `environment`.
pub(super) fn install(environment: &mut Environment<'_>) {
    for (names, cost, filter) in table! {
        Cost::Scan => {
            "length" | "count": filters::length, "int": filters::int, "float": filters::float,
            "first": filters::first, "last": filters::last,
        }
        Cost::Text(3) => {
            "lower": filters::lower, "upper": filters::upper, "title": filters::title,
            "capitalize": filters::capitalize, "safe": filters::safe, "string": filters::string,
            "urlencode": output::urlencode, "replace": limits::replace, "indent": limits::indent,
        }
        Cost::Text(8) => { "escape" | "e": filters::escape }
        Cost::Items(0) => {
            "list": filters::list, "items": filters::items, "batch": output::batch, "slice": output::slice,
            "sum": operators::sum, "sort": sorting::sort, "dictsort": sorting::dictsort,
            "unique": sorting::unique, "groupby": sorting::groupby, "min": sorting::min, "max": sorting::max,
        }
        Cost::Items(1) => { "select": filters::select, "reject": filters::reject, "map": filters::map }
        Cost::Items(2) => { "selectattr": filters::selectattr, "rejectattr": filters::rejectattr }
        Cost::AllItems => { "chain": filters::chain, "zip": filters::zip }
        Cost::Custom(join) => { "join": limits::join }
        Cost::Custom(reverse) => { "reverse": filters::reverse }
        Cost::Custom(trim) => { "trim": filters::trim }
        Cost::Custom(split) => { "split": filters::split }
        Cost::Custom(lines) => { "lines": filters::lines }
        Cost::Custom(format) => { "format": output::format }
        Cost::Custom(round) => { "round": filters::round }
        // It stops by itself when its text is too long.
        Cost::Custom(|_| Ok(())) => { "tojson": output::tojson }
    } {
        for name in names {
            let filter = filter.clone();
            environment.add_filter(*name, move |state: &mut State<'_, '_>, args: Rest<ValueOrKwargs>| {
                call(cost, &filter, state, &args.into_values())
            });
        }
    }
    for (names, cost, test) in table! {
        Cost::Scan => { "iterable": tests::is_iterable, "sameas": tests::is_sameas }
        Cost::Scan => { "filter": tests::is_filter, "test": tests::is_test }
        Cost::Text(0) => {
            "startingwith": tests::is_startingwith, "endingwith": tests::is_endingwith,
            "lower": tests::is_lower, "upper": tests::is_upper,
        }
    } {
        environment.add_test(names[0], move |state: &mut State<'_, '_>, args: Rest<ValueOrKwargs>| {
            call(cost, &test, state, &args.into_values()).map(|result| result.is_true())
        });
    }
    for (names, cost, function) in table! {
        Cost::AllItems => { "dict": functions::dict, "namespace": namespace }
        Cost::Custom(|_| Ok(())) => { "range": limits::range }
    } {
        environment.add_function(names[0], move |state: &mut State<'_, '_>, args: Rest<ValueOrKwargs>| {
            call(cost, &function, state, &args.into_values())
        });
    }
    install_constant(environment);
}

/// Adds those whose time does not depend on their arguments, and `attr`, which is an index.
fn install_constant(environment: &mut Environment<'_>) {
    environment.add_filter("default", filters::default);
    environment.add_filter("d", filters::default);
    environment.add_filter("abs", filters::abs);
    environment.add_filter("bool", filters::bool);
    environment.add_filter("attr", syntax::item);
    let kinds = [
        ("undefined", tests::is_undefined as fn(&Value) -> bool),
        ("defined", tests::is_defined),
        ("none", tests::is_none),
        ("safe", tests::is_safe),
        ("escaped", tests::is_safe),
        ("boolean", tests::is_boolean),
        ("number", tests::is_number),
        ("integer", tests::is_integer),
        ("int", tests::is_integer),
        ("float", tests::is_float),
        ("string", tests::is_string),
        ("sequence", tests::is_sequence),
        ("mapping", tests::is_mapping),
        ("true", tests::is_true),
        ("false", tests::is_false),
    ];
    for (name, test) in kinds {
        environment.add_test(name, move |value: &Value| test(value));
    }
    environment.add_test("divisibleby", |value: &Value, by: &Value| match i128::try_from(by.clone()) {
        Ok(0) => Err(refused("cannot divide by zero".to_owned())),
        // The least integer divided by -1 would overflow.
        Ok(-1) => Ok(tests::is_divisibleby(value, &Value::from(1))),
        _ => Ok(tests::is_divisibleby(value, by)),
    });
}

fn call(cost: Cost, function: &Value, state: &mut State<'_, '_>, args: &[Value]) -> Result<Value, Error> {
    let frame = Scratch::open();
    if frame.is_too_deep() {
        return Err(refused("too many filters call each other".to_owned()));
    }
    budget::spend(2 + args.len())?;
    match cost {
        Cost::Scan => {
            args.iter().try_for_each(scan)?;
            return function.call(state, args);
        }
        Cost::Text(growth) => text(args, growth).map(drop),
        Cost::Items(names) => items(args, names),
        Cost::AllItems => all_items(args),
        Cost::Custom(charge) => charge(args),
    }?;
    let result = function.call(state, args)?;
    let is_nested = frame.is_nested();
    drop(frame);
    let length = byte_length(&result);
    budget::spend(length / SCANNED_PER_STEP)?;
    if is_nested && length < budget::LARGE_TEXT {
        // The calling filter collects such results, and its list is charged only when it is complete.
        budget::scratch(length)?;
    }
    admit(result)
}

/// The length of `value` as text. A list or map is printed once for that, which stops if it is too long.
fn text_length(value: &Value) -> Result<usize, Error> {
    if value.as_object().is_some() { printed(value).map(|text| text.len()) } else { Ok(byte_length(value)) }
}

/// Charges converting `args`, and returns their length.
fn text(args: &[Value], growth: usize) -> Result<usize, Error> {
    let length = args.iter().map(text_length).sum::<Result<usize, _>>()?;
    budget::spend(length / CONVERTED_PER_STEP)?;
    budget::scratch(length.saturating_mul(growth)).map(|()| length)
}

/// Charges visiting and collecting the items of `value`, with `steps` for each.
fn visit(value: &Value, steps: usize) -> Result<(), Error> {
    let count = value.as_object().and_then(|object| object.enumerator_len()).unwrap_or(byte_length(value));
    budget::spend(count.saturating_mul(steps).saturating_add(made_bytes(value) / COPIED_PER_STEP))?;
    budget::scratch(count.saturating_mul(3 * ITEM))
}

fn items(args: &[Value], names: usize) -> Result<(), Error> {
    let Some((list, others)) = args.split_first() else { return Ok(()) };
    // Each item is looked up by these texts, and gets its own copy of the arguments.
    let mut read = 0_usize;
    for (at, argument) in others.iter().enumerate() {
        read += if argument.is_kwargs() {
            text_length(&argument.get_attr("attribute")?)?
        } else if at < names {
            text_length(argument)?
        } else {
            byte_length(argument)
        };
    }
    visit(list, 1 + others.len() / 2 + read / 16)
}

fn all_items(args: &[Value]) -> Result<(), Error> {
    // Each key of chained maps is looked up in all of them.
    let maps = args.iter().filter(|argument| argument.kind() == ValueKind::Map).count();
    args.iter().try_for_each(|argument| visit(argument, 2 + maps))
}

/// The separator is charged with the result.
fn join(args: &[Value]) -> Result<(), Error> {
    let options = args.iter().skip(1).filter(|argument| argument.is_kwargs());
    items(&args.iter().take(1).chain(options).cloned().collect::<Vec<_>>(), 0)
}

fn reverse(args: &[Value]) -> Result<(), Error> {
    if args.iter().any(|argument| argument.as_object().is_some()) {
        items(args, 0)
    } else {
        text(args, 2).map(drop)
    }
}

/// Each character at the ends is compared with each of the second argument.
fn trim(args: &[Value]) -> Result<(), Error> {
    let length = text(args, 3)?;
    let signs = args.get(1).map_or(Ok(0), text_length)?;
    budget::spend(length.saturating_mul(signs) / COPIED_PER_STEP)
}

fn split(args: &[Value]) -> Result<(), Error> {
    text(args, 2)?;
    let whole = args.first().and_then(Value::as_str).unwrap_or_default();
    let count = match args.get(1).and_then(Value::as_str) {
        Some(separator) => whole.matches(separator).count(),
        None => whole.split_whitespace().count(),
    };
    let most = args.get(2).and_then(Value::as_usize).unwrap_or(usize::MAX);
    pieces(count.min(most), args)
}

fn lines(args: &[Value]) -> Result<(), Error> {
    text(args, 2)?;
    pieces(args.first().and_then(Value::as_str).unwrap_or_default().lines().count(), args)
}

fn pieces(count: usize, args: &[Value]) -> Result<(), Error> {
    // Bytes that are no valid text are converted first, so their pieces were not counted.
    let raw = args.first().filter(|whole| whole.kind() == ValueKind::Bytes).map_or(0, byte_length);
    budget::scratch(count.max(raw).saturating_mul(ITEM))
}

/// A pattern can name one argument many times, as in `%(name)s`.
fn format(args: &[Value]) -> Result<(), Error> {
    let length = text(args, 3)?;
    let pattern = args.first().and_then(Value::as_str).unwrap_or_default();
    budget::spend(pattern.matches('%').count().saturating_mul(8))?;
    let values = length.saturating_sub(pattern.len());
    budget::afford(pattern.matches("%(").count().saturating_mul(values))
}

/// The engine rounds by printing digits, more than a thousand for a negative or high precision.
fn round(args: &[Value]) -> Result<(), Error> {
    let precision = match args.get(1) {
        Some(options) if options.is_kwargs() => options.get_attr("precision")?.as_i64(),
        other => other.and_then(Value::as_i64),
    };
    budget::spend(if (0..=20).contains(&precision.unwrap_or(0)) { 4 } else { 200 })
}

fn namespace(defaults: Option<ValueOrKwargs>) -> Result<Value, Error> {
    let namespace = functions::namespace(defaults)?;
    if namespace.len().unwrap_or(0) > MAX_NAMESPACE {
        return Err(refused(format!("a namespace has {MAX_NAMESPACE} entries at most")));
    }
    // The engine does not report when it drops a namespace.
    budget::hold(Shape::of_contents(&namespace)?.checked()?.uncharged)?;
    Ok(namespace)
}
