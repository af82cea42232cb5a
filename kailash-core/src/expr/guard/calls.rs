//! The allowlist of methods, and calls of filters as functions.

use std::{collections::BTreeMap, sync::LazyLock};

use minijinja::{
    Environment, Error, ErrorKind, State, Value,
    value::{ValueKind, from_args},
};
use minijinja_contrib::pycompat;

use super::{
    builtins::table,
    collections::{admit, list},
    cost::{CallCost, call, charge_lines, charge_split, charge_trim},
};
use crate::expr::{
    library::{Arguments, bytes, durations, formats, lists, text, time},
    operators::{coerce_number, invalid_operation},
};

/// The methods that call the filter of their name.
#[rustfmt::skip]
const FILTER_METHODS: [&str; 14] = [
    "as_timestamp", "astimezone", "capitalize", "center", "hex", "items", "lower", "replace", "split", "strftime",
    "timestamp", "timestamp_custom", "title", "upper",
];

/// The methods that the engine's companion crate implements.
#[rustfmt::skip]
const PYTHON_METHODS: [(&[&str], CallCost); 5] = [
    (&["startswith", "endswith", "find", "rfind"], CallCost::Text(0)),
    (&["isalnum", "isalpha", "isascii", "isdigit", "islower", "isnumeric", "isspace", "isupper"], CallCost::Text(0)),
    (&["strip", "lstrip", "rstrip"], CallCost::Custom(charge_trim)),
    (&["splitlines"], CallCost::Custom(charge_lines)),
    (&["keys", "values"], CallCost::Items(0)),
];

static METHODS: LazyLock<BTreeMap<&str, (CallCost, Value)>> = LazyLock::new(|| {
    let mut methods = BTreeMap::new();
    for (names, cost, method) in table! {
        CallCost::Scan => { "get": lists::get, "count": lists::count, "index": lists::index }
        CallCost::Text(3) => {
            "ljust": text::ljust, "rjust": text::rjust, "zfill": text::zfill, "format": formats::format_fields,
            "partition": text::partition, "rpartition": text::rpartition,
            "removeprefix": text::removeprefix, "removesuffix": text::removesuffix,
            "encode": bytes::encode, "decode": bytes::decode,
            "isoformat": |time: &str| time.to_owned(), "total_seconds": durations::duration,
            "date": time::part(|time| time.date().to_string()),
            "time": time::part(|time| time.time().to_string()),
            "weekday": time::part(|time| time.weekday().to_monday_zero_offset()),
            "isoweekday": time::part(|time| time.weekday().to_monday_one_offset()),
        }
        CallCost::AllItems => { "join": text::join }
        CallCost::Custom(charge_split) => { "rsplit": text::rsplit }
    } {
        methods.insert(names[0], (cost, method));
    }
    for (names, cost) in PYTHON_METHODS {
        for name in names {
            let method = |state: &mut State<'_, '_>, value: &Value, args: Arguments| {
                pycompat::unknown_method_callback(state, value, name, &args.into_values())
            };
            methods.insert(*name, (cost, Value::from_function(method)));
        }
    }
    methods
});

pub(super) fn install(environment: &mut Environment<'_>) {
    environment.set_unknown_method_callback(call_method);
    environment.add_filter("_call", call_function);
}

#[cfg(test)]
pub(in crate::expr) fn method_names() -> impl Iterator<Item = &'static str> {
    METHODS.keys().copied().chain(FILTER_METHODS)
}

fn call_method(state: &mut State<'_, '_>, value: &Value, name: &str, args: &[Value]) -> Result<Value, Error> {
    let all = [std::slice::from_ref(value), args].concat();
    match (METHODS.get(name), args) {
        _ if all.iter().any(Value::is_undefined) => Err(ErrorKind::UndefinedError.into()),
        // A filter would take null for the text `None`.
        _ if value.is_none() => Err(ErrorKind::UnknownMethod.into()),
        (Some((cost, method)), _) => call(*cost, method, state, &all),
        (None, [parts]) if name == "replace" && parts.is_kwargs() => {
            state.apply_filter("_replace_time", &all)
        }
        (None, _) if FILTER_METHODS.contains(&name) => state.apply_filter(name, &all),
        (None, _) => Err(ErrorKind::UnknownMethod.into()),
    }
}

/// `name(x, ..)`, which is `x|name(..)` except where Python's function differs. As globals of the engine, these names
/// would be defined variables, and an input such as `sum` would hide its function.
fn call_function(state: &mut State<'_, '_>, name: &str, args: Arguments) -> Result<Value, Error> {
    let mut args = args.into_values();
    match (name, &mut args[..]) {
        // A source may name `_call` too, and must not nest it without a bound.
        ("_call", _) => return Err(ErrorKind::UnknownFunction.into()),
        ("format", _) => {
            let (value, spec) = from_args::<(&Value, &str)>(&args)?;
            super::scan(value)?;
            return admit(formats::format_value(value, spec)?.into());
        }
        ("min" | "max" | "average" | "mean" | "median", [_, .., last]) if !last.is_kwargs() => {
            args = vec![list(args)?];
        }
        ("sum", [_, start]) if start.is_number() => args.insert(1, ().into()),
        ("abs" | "round", [value, ..]) => *value = coerce_number(value.clone())?,
        ("int", [text, second])
            if text.kind() == ValueKind::String && matches!(second.as_i64(), Some(2 | 8 | 16)) =>
        {
            return Err(invalid_operation(format!(
                "`int(x, {second})` is ambiguous: write `base={second}` or `default={second}`"
            )));
        }
        _ => {}
    }
    state.apply_filter(name, &args)
}
