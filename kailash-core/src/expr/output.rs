//! Filters that write values for other programs or cut lists into parts, with a bound on what they make.

use std::io::{self, Write};

use minijinja::{
    Error, State, filters,
    value::{Kwargs, Rest, Value},
};
use serde::Serialize;
use serde_json::ser::{CharEscape, Formatter, PrettyFormatter, Serializer};

use super::{
    budget,
    guard::{self, within},
    limits::MAX_RANGE,
    operators::{items, refused},
};

/// The value as JSON, whose text is also safe in HTML, as in Jinja2: `<` is written as `\u003c`.
#[expect(clippy::needless_pass_by_value, reason = "the engine hands arguments over by value")]
pub(super) fn tojson(value: &Value, indent: Option<Value>, options: Kwargs) -> Result<Value, Error> {
    let indent = indent.map_or_else(|| options.get::<Option<Value>>("indent"), |indent| Ok(Some(indent)))?;
    options.assert_all_used()?;
    if value.is_undefined() {
        return Err(minijinja::ErrorKind::UndefinedError.into());
    }
    let width = match indent {
        Some(indent) if indent.is_number() => Some(usize::try_from(indent)?),
        Some(indent) if indent.is_true() => Some(2),
        _ => None,
    };
    within(width.unwrap_or(0))?;
    budget::spend(width.unwrap_or(0) / budget::COPIED_PER_STEP)?;
    let mut text = Bounded(Vec::new());
    let written = match width {
        Some(width) => {
            let spaces = " ".repeat(width);
            let formatter = HtmlSafe(PrettyFormatter::with_indent(spaces.as_bytes()));
            value.serialize(&mut Serializer::with_formatter(&mut text, formatter))
        }
        None => value.serialize(&mut Serializer::with_formatter(&mut text, HtmlSafe(Spaced))),
    };
    written.map_err(|error| refused(error.to_string()))?;
    String::from_utf8(text.0).map(Value::from_safe_string).map_err(|error| refused(error.to_string()))
}

/// Bytes that may not grow beyond [`MAX_TEXT`](super::MAX_TEXT).
struct Bounded(Vec<u8>);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        within(self.0.len() + bytes.len())
            .and_then(|()| budget::spend(1))
            .map_err(|error| io::Error::other(error.detail().unwrap_or_default().to_owned()))?;
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// JSON in one line, with a space behind each comma and colon.
struct Spaced;

impl Formatter for Spaced {
    fn begin_array_value<W: ?Sized + Write>(&mut self, writer: &mut W, first: bool) -> io::Result<()> {
        if first { Ok(()) } else { writer.write_all(b", ") }
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, writer: &mut W, first: bool) -> io::Result<()> {
        if first { Ok(()) } else { writer.write_all(b", ") }
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        writer.write_all(b": ")
    }
}

/// Writes signs that mean something in HTML as escapes.
struct HtmlSafe<F>(F);

impl<F: Formatter> Formatter for HtmlSafe<F> {
    fn write_string_fragment<W: ?Sized + Write>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        for part in fragment.split_inclusive(['<', '>', '&', '\'']) {
            match part.as_bytes().split_last() {
                Some((sign @ (b'<' | b'>' | b'&' | b'\''), before)) => {
                    writer.write_all(before)?;
                    write!(writer, "\\u{sign:04x}")?;
                }
                _ => writer.write_all(part.as_bytes())?,
            }
        }
        Ok(())
    }

    fn write_char_escape<W: ?Sized + Write>(&mut self, writer: &mut W, escape: CharEscape) -> io::Result<()> {
        self.0.write_char_escape(writer, escape)
    }

    fn begin_array<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.begin_array(writer)
    }

    fn end_array<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.end_array(writer)
    }

    fn begin_array_value<W: ?Sized + Write>(&mut self, writer: &mut W, first: bool) -> io::Result<()> {
        self.0.begin_array_value(writer, first)
    }

    fn end_array_value<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.end_array_value(writer)
    }

    fn begin_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.begin_object(writer)
    }

    fn end_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.end_object(writer)
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, writer: &mut W, first: bool) -> io::Result<()> {
        self.0.begin_object_key(writer, first)
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.begin_object_value(writer)
    }

    fn end_object_value<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.end_object_value(writer)
    }
}

/// Text for a URL, or the query string of a map.
pub(super) fn urlencode(value: &Value) -> Result<String, Error> {
    if value.is_undefined() {
        return Err(minijinja::ErrorKind::UndefinedError.into());
    }
    // Each byte becomes three at most.
    within(value.as_str().map_or(0, str::len).saturating_mul(3))?;
    let text = filters::urlencode(value)?;
    within(text.len())?;
    Ok(text)
}

/// Text with `%s`, `%d`, `%.2f` and so on filled in, as Python does it.
pub(super) fn format(
    state: &mut State<'_, '_>,
    text: &Value,
    values: Rest<minijinja::value::ValueOrKwargs>,
) -> Result<Value, Error> {
    let pattern = text.as_str().unwrap_or_default();
    let numbers = pattern.split(|sign: char| !sign.is_ascii_digit()).filter(|digits| !digits.is_empty());
    // A width may be any number, and each makes that much text.
    let widths = numbers.map(|digits| digits.parse::<usize>().unwrap_or(usize::MAX));
    within(widths.fold(0, usize::saturating_add))?;
    if pattern.split('%').skip(1).filter_map(precision).any(|digits| digits > MAX_PRECISION) {
        return Err(refused(format!("a format has a precision of {MAX_PRECISION} at most")));
    }
    let made = filters::format(state, text, values)?;
    within(made.as_str().map_or(0, str::len))?;
    Ok(made)
}

/// The highest precision of a format. Above it the engine panics for integers.
const MAX_PRECISION: usize = 65_535;

/// The precision in what follows a `%`, such as the 2 of `(price)08.2f`.
fn precision(format: &str) -> Option<usize> {
    let unnamed = if format.starts_with('(') { format.split_once(')')?.1 } else { format };
    let is_flag = |sign: char| sign.is_ascii_digit() || "#-+ ".contains(sign);
    let digits = unnamed.trim_start_matches(is_flag).strip_prefix('.')?;
    digits.split(|sign: char| !sign.is_ascii_digit()).next()?.parse().ok()
}

/// The items in lists of `count`, the last one filled up with `filler` if that is given.
#[expect(clippy::needless_pass_by_value, reason = "the engine hands arguments over by value")]
pub(super) fn batch(list: &Value, count: usize, filler: Option<Value>) -> Result<Value, Error> {
    let count = parts(count)?;
    let mut lists = Vec::new();
    for part in items(list)?.chunks(count) {
        let mut part = part.to_vec();
        if let Some(filler) = &filler {
            part.resize(count, filler.clone());
        }
        lists.push(guard::list(part)?);
    }
    Ok(lists.into())
}

/// The items in `count` lists of nearly the same length.
pub(super) fn slice(
    state: &State<'_, '_>,
    list: Value,
    count: usize,
    filler: Option<Value>,
) -> Result<Value, Error> {
    let lists = filters::slice(state, list, parts(count)?, filler)?;
    lists.try_iter()?.map(guard::admit).collect::<Result<Vec<_>, _>>().map(Value::from)
}

fn parts(count: usize) -> Result<usize, Error> {
    if (1..=MAX_RANGE).contains(&count) {
        return Ok(count);
    }
    Err(refused(format!("the number of parts or items must be 1 to {MAX_RANGE}, not {count}")))
}

#[cfg(test)]
mod tests {
    use crate::{Map, Value, expr::Expr, value};

    fn eval(source: &str) -> Result<Value, String> {
        Expr::compile(source).and_then(|expr| expr.eval(Map::new())).map_err(|error| error.to_string())
    }

    #[test]
    fn values_are_written_for_other_programs() {
        for (source, expected) in [
            (
                "{'b': 'say \"hi\"\\n', 'a': [1, 2.5, none]}|tojson",
                r#"{"b": "say \"hi\"\n", "a": [1, 2.5, null]}"#,
            ),
            ("'<a & b>'|tojson", r#""\u003ca \u0026 b\u003e""#),
            ("[1]|tojson(indent=2)", "[\n  1\n]"),
            ("'a b/ü&'|urlencode", "a%20b/%C3%BC%26"),
            ("{'q': 'a b', 'n': 1}|urlencode", "q=a%20b&n=1"),
            ("'%s: %05.2f'|format('x', 2.5)", "x: 02.50"),
        ] {
            assert_eq!(eval(source).unwrap(), value!(expected), "{source}");
        }
        assert_eq!(eval("[1, 2, 3]|batch(2, 0)|list").unwrap(), value!([[1, 2], [3, 0]]));
        assert_eq!(eval("[1, 2, 3]|slice(2)|list").unwrap(), value!([[1, 2], [3]]));
    }

    #[test]
    fn what_they_make_is_bounded() {
        for source in [
            "'%99999999d'|format(1)",
            "'%.99999999f'|format(1.5)",
            "('a' * 9000000)|urlencode",
            "('<' * 9000000)|tojson",
            "[1]|tojson(indent=99999999)",
            "[1]|batch(99999999, 0)",
            "[1]|slice(99999999)",
        ] {
            let error = eval(source).unwrap_err();
            assert!(error.contains("16777216") || error.contains("10000"), "{source}: {error}");
        }
    }
}
