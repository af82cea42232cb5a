//! The allowlist of filters, tests and functions, with the cost of each call.

use jiff::RoundMode;
use minijinja::{
    Environment, Error, State, Value, filters, functions, tests,
    value::{Rest, ValueOrKwargs},
};
use minijinja_contrib::filters as contrib;

use super::{
    collections::ValueFootprint,
    cost::{
        CallCost, call, charge_format, charge_join, charge_lines, charge_reverse, charge_round, charge_split,
        charge_trim,
    },
    syntax,
};
use crate::expr::{
    budget,
    library::{Arguments, bind_optional, bytes, durations, formats, lists, numbers, patterns, text, time},
    limits, misses,
    operators::{self, invalid_operation},
    output, sorting, truth, url,
};

/// The maximum number of initial entries in a namespace. The engine copies the names whenever it needs the length.
const MAX_NAMESPACE_ENTRIES: usize = 1000;

macro_rules! table {
    ($($cost:expr => { $($($name:literal)|+ : $function:expr),* $(,)? })*) => {
        [$($((&[$($name),+][..], $cost, Value::from_function($function))),*),*]
    };
}
pub(super) use table;

/// Registers the allowed filters, tests and functions in `environment`.
pub(super) fn install(environment: &mut Environment<'_>) {
    for (names, cost, filter) in table! {
        CallCost::Scan => {
            "length" | "len" | "count": lists::length, "int": numbers::int, "float": numbers::float,
            "first": lists::first, "last": lists::last, "iif": lists::iif, "pluralize": numbers::pluralize,
            "bool": text::bool, "ord": |c: char| u32::from(c), "chr": text::chr, "unpack": bytes::unpack,
        }
        CallCost::Scan => {
            "is_number": numbers::is_number, "clamp": numbers::clamp, "log": numbers::log,
            "floor": numbers::rounding(f64::floor), "ceil": numbers::rounding(f64::ceil),
            "sqrt": numbers::unary(f64::sqrt), "exp": numbers::unary(f64::exp), "atan2": numbers::atan2,
            "sin": numbers::unary(f64::sin), "cos": numbers::unary(f64::cos), "tan": numbers::unary(f64::tan),
            "bitwise_and": numbers::bitwise(|a, b| a & b), "bitwise_or": numbers::bitwise(|a, b| a | b),
            "bitwise_xor": numbers::bitwise(|a, b| a ^ b), "bit": numbers::bit,
            "shift_left": numbers::shift_left, "shift_right": numbers::shift_right,
        }
        CallCost::Text(1) => {
            "now" | "utcnow": time::now, "today_at": time::today_at, "as_datetime": time::as_datetime,
            "as_timestamp" | "timestamp": time::as_timestamp, "astimezone": time::astimezone,
            "strptime": time::strptime, "strftime" | "timestamp_custom": time::strftime,
            "_replace_time": time::replace, "add_time": durations::add_time,
            "floor_time": durations::rounding(RoundMode::Floor), "ceil_time": durations::rounding(RoundMode::Ceil),
            "round_time": durations::rounding(RoundMode::HalfExpand), "timedelta": durations::timedelta,
            "duration" | "as_timedelta": durations::duration, "format_duration": durations::format_duration,
        }
        CallCost::Text(4) => {
            "regex_match": patterns::matches_start, "regex_search": patterns::matches_anywhere,
            "regex_findall": patterns::findall, "regex_findall_index": patterns::findall_index,
            "regex_replace": patterns::replace, "regex_split": patterns::split,
            "base64_encode" | "b64encode": bytes::base64_encode, "base64_decode" | "b64decode": bytes::base64_decode,
            "from_base64": bytes::from_base64, "from_hex": bytes::from_hex, "hex": bytes::hex, "bin": numbers::bin,
            "sha256": bytes::sha256,
        }
        CallCost::Text(3) => {
            "lower": filters::lower, "upper": filters::upper, "title": filters::title,
            "capitalize": filters::capitalize, "safe": filters::safe, "string" | "str": filters::string,
            "urlencode": output::urlencode, "replace": limits::replace, "indent": limits::indent,
            "urlpart": url::urlpart, "center": text::center, "wordcount": text::wordcount,
            "striptags": contrib::striptags, "filesizeformat": numbers::filesizeformat,
            "fromjson" | "from_json": text::fromjson,
        }
        CallCost::Text(8) => { "escape" | "e": filters::escape, "truncate": text::truncate }
        CallCost::Text(64) => { "wordwrap": text::wordwrap }
        CallCost::Items(0) => {
            "list": lists::list, "items": lists::entries, "batch": output::batch, "slice": output::slice,
            "sum": operators::sum, "sort" | "sorted": sorting::sort, "dictsort": sorting::dictsort,
            "unique": sorting::unique, "groupby": sorting::groupby, "min": sorting::min, "max": sorting::max,
            "any": lists::any, "all": lists::all, "enumerate": lists::enumerate, "flatten": lists::flatten,
            "average" | "mean": numbers::average, "median": numbers::median,
        }
        CallCost::Items(1) => { "select": truth::select, "reject": truth::reject, "map": filters::map }
        CallCost::Items(2) => { "selectattr": truth::selectattr, "rejectattr": truth::rejectattr }
        CallCost::AllItems => { "chain": filters::chain, "zip": filters::zip, "combine": lists::combine }
        CallCost::Custom(charge_join) => { "join": limits::join }
        CallCost::Custom(charge_reverse) => { "reverse" | "reversed": lists::reverse }
        CallCost::Custom(charge_trim) => { "trim": filters::trim }
        CallCost::Custom(charge_split) => { "split": filters::split }
        CallCost::Custom(charge_lines) => { "lines": filters::lines }
        CallCost::Custom(charge_format) => { "format": formats::printf }
        CallCost::Custom(charge_round) => { "round": filters::round }
        // This filter checks its own output length.
        CallCost::Custom(|_| Ok(())) => { "tojson" | "to_json": output::tojson }
    } {
        for name in names {
            let filter = filter.clone();
            environment.add_filter(*name, move |state: &mut State<'_, '_>, args: Rest<ValueOrKwargs>| {
                call(cost, &filter, state, &by_position(name, args)?)
            });
        }
    }
    for (names, cost, test) in table! {
        CallCost::Scan => { "iterable": tests::is_iterable, "sameas": tests::is_sameas }
        CallCost::Scan => { "filter": tests::is_filter, "test": tests::is_test, "is_number": numbers::is_number }
        CallCost::Text(1) => { "match": patterns::matches_start, "search": patterns::matches_anywhere }
        CallCost::Text(0) => {
            "startingwith": tests::is_startingwith, "endingwith": tests::is_endingwith,
            "lower": tests::is_lower, "upper": tests::is_upper,
        }
    } {
        environment.add_test(names[0], move |state: &mut State<'_, '_>, args: Rest<ValueOrKwargs>| {
            call(cost, &test, state, &args.into_values()).map(|result| result.is_true())
        });
    }
    for (names, cost, function) in table! {
        CallCost::AllItems => { "dict": lists::dict, "namespace": namespace }
        CallCost::Custom(|_| Ok(())) => { "range": limits::range }
    } {
        environment.add_function(names[0], move |state: &mut State<'_, '_>, args: Rest<ValueOrKwargs>| {
            call(cost, &function, state, &args.into_values())
        });
    }
    install_constant(environment);
    truth::install(environment);
}

/// Registers the constant-time filters and tests, and `attr`, which is an index operation.
fn install_constant(environment: &mut Environment<'_>) {
    environment.add_filter("default", or_default);
    environment.add_filter("d", or_default);
    environment.add_filter("abs", filters::abs);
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
        ("list", tests::is_sequence),
        ("mapping", tests::is_mapping),
        ("true", tests::is_true),
        ("false", tests::is_false),
    ];
    for (name, test) in kinds {
        environment.add_test(name, move |value: &Value| {
            misses::dismiss(value);
            test(value)
        });
    }
    environment.add_test("divisibleby", |value: &Value, divisor: &Value| {
        match i128::try_from(divisor.clone()) {
            Ok(0) => Err(invalid_operation("cannot divide by zero".to_owned())),
            // The minimum integer divided by -1 would overflow.
            Ok(-1) => Ok(tests::is_divisibleby(value, &Value::from(1))),
            _ => Ok(tests::is_divisibleby(value, divisor)),
        }
    });
}

/// Moves named arguments to their positions, for the filters whose implementation takes no names.
fn by_position(filter: &str, args: Arguments) -> Result<Vec<Value>, Error> {
    let has_names = args.last().is_some_and(|last| last.is_kwargs());
    let parameters: &[&str] = match has_names.then_some(filter) {
        Some("split") => &["value", "sep", "maxsplit"],
        Some("replace") => &["value", "old", "new", "count"],
        Some("batch") => &["value", "linecount", "fill_with"],
        Some("slice") => &["value", "slices", "fill_with"],
        Some("default") => &["default_value", "boolean"],
        _ => return Ok(args.into_values()),
    };
    let options = bind_optional(parameters, args)?;
    parameters.iter().map(|name| if options.has(name) { options.get(name) } else { Ok(().into()) }).collect()
}

fn or_default(state: &State<'_, '_>, value: &Value, args: Arguments) -> Result<Value, Error> {
    misses::dismiss(value);
    filters::default(state, value, Rest(by_position("default", args)?))
}

fn namespace(defaults: Option<ValueOrKwargs>) -> Result<Value, Error> {
    let namespace = functions::namespace(defaults)?;
    if namespace.len().unwrap_or(0) > MAX_NAMESPACE_ENTRIES {
        return Err(invalid_operation(format!(
            "a namespace has {MAX_NAMESPACE_ENTRIES} entries at most (a fixed limit)"
        )));
    }
    // The engine does not report when it drops a namespace.
    budget::hold(ValueFootprint::of_contents(&namespace)?.check_limits()?.uncharged)?;
    Ok(namespace)
}
