//! Bounded filters that encode values for other programs or split lists into parts.

use std::io::{self, Write};

use minijinja::{
    Error, State, filters,
    value::{Kwargs, Value},
};
use serde::Serialize;
use serde_json::ser::{CharEscape, Formatter, PrettyFormatter, Serializer};

use super::{
    budget,
    guard::{self, check_text_len},
    limits::MAX_RANGE_LEN,
    operators::{invalid_operation, items},
};

/// Encodes the value as JSON that is also safe in HTML, as in Jinja2: `<` is written as `\u003c`.
#[expect(clippy::needless_pass_by_value, reason = "the engine passes arguments by value")]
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
    check_text_len(width.unwrap_or(0))?;
    budget::spend(width.unwrap_or(0) / budget::COPY_BYTES_PER_STEP)?;
    let mut text = BoundedJsonWriter(Vec::new());
    let written = match width {
        Some(width) => {
            let spaces = " ".repeat(width);
            let formatter = HtmlSafeFormatter(PrettyFormatter::with_indent(spaces.as_bytes()));
            value.serialize(&mut Serializer::with_formatter(&mut text, formatter))
        }
        None => {
            value.serialize(&mut Serializer::with_formatter(&mut text, HtmlSafeFormatter(SpacedFormatter)))
        }
    };
    written.map_err(|error| invalid_operation(error.to_string()))?;
    String::from_utf8(text.0)
        .map(Value::from_safe_string)
        .map_err(|error| invalid_operation(error.to_string()))
}

/// A buffer that cannot grow beyond [`MAX_TEXT`](super::MAX_TEXT).
struct BoundedJsonWriter(Vec<u8>);

impl Write for BoundedJsonWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        check_text_len(self.0.len() + bytes.len())
            .and_then(|()| budget::spend(1))
            .map_err(|error| io::Error::other(error.detail().unwrap_or_default().to_owned()))?;
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Formats JSON on one line, with a space after each comma and colon.
struct SpacedFormatter;

impl Formatter for SpacedFormatter {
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

/// Escapes the characters that are special in HTML.
struct HtmlSafeFormatter<F>(F);

impl<F: Formatter> Formatter for HtmlSafeFormatter<F> {
    fn write_string_fragment<W: ?Sized + Write>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        for part in fragment.split_inclusive(['<', '>', '&', '\'']) {
            match part.as_bytes().split_last() {
                Some((byte @ (b'<' | b'>' | b'&' | b'\''), before)) => {
                    writer.write_all(before)?;
                    write!(writer, "\\u{byte:04x}")?;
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

/// Percent-encodes text, or encodes a map as a query string.
pub(super) fn urlencode(value: &Value) -> Result<String, Error> {
    if value.is_undefined() {
        return Err(minijinja::ErrorKind::UndefinedError.into());
    }
    // Each byte expands to at most three.
    check_text_len(value.as_str().map_or(0, str::len).saturating_mul(3))?;
    let text = filters::urlencode(value)?;
    check_text_len(text.len())?;
    Ok(text)
}

/// Splits the items into lists of `count` items. The last list is padded with `filler`, if there is one.
#[expect(clippy::needless_pass_by_value, reason = "the engine passes arguments by value")]
pub(super) fn batch(list: &Value, count: usize, filler: Option<Value>) -> Result<Value, Error> {
    let count = check_count(count)?;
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

/// Splits the items into `count` lists of nearly equal length.
pub(super) fn slice(
    state: &State<'_, '_>,
    list: Value,
    count: usize,
    filler: Option<Value>,
) -> Result<Value, Error> {
    let lists = filters::slice(state, list, check_count(count)?, filler)?;
    lists.try_iter()?.map(guard::admit).collect::<Result<Vec<_>, _>>().map(Value::from)
}

fn check_count(count: usize) -> Result<usize, Error> {
    if (1..=MAX_RANGE_LEN).contains(&count) {
        return Ok(count);
    }
    Err(invalid_operation(format!("the number of parts or items must be 1 to {MAX_RANGE_LEN}, not {count}")))
}

#[cfg(test)]
mod tests {
    use crate::{Map, Value, expr::Expr, value};

    fn eval(source: &str) -> Result<Value, String> {
        Expr::compile(source).and_then(|expr| expr.eval(Map::new())).map_err(|error| error.to_string())
    }

    #[test]
    fn filters_encode_and_split_values() {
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
    fn filter_output_is_bounded() {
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
