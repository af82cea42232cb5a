//! Parses JSON lines with the same keys straight into columns, without a map for each line.
//!
//! Only plain numbers, strings without escapes and the three words are read here. A line with anything else goes
//! through the general parser, so both give the same values.

use std::sync::Arc;

use kailash_core::{
    Map, Text, Value,
    columns::{Cell, Column, Columns, Decimal},
};

use crate::blocking_rows::MIN_COLUMN_ROWS;

/// Parses the first whole lines of `bytes`, as long as they are objects with the keys of the first in the same order.
/// Returns them with their length, or `None` if they are too few.
pub(super) fn parse_columns(bytes: &[u8]) -> Option<(Columns, usize)> {
    let text = simdutf8::basic::from_utf8(&bytes[..=memchr::memrchr(b'\n', bytes)?]).ok()?;
    let ends: Vec<_> = memchr::memchr_iter(b'\n', text.as_bytes()).collect();
    // A map with one key may stand for bytes or an array.
    let first = parse_map(&text[..ends[0]]).filter(|map| map.len() > 1)?;
    // A cell takes at least five bytes, which bounds the memory for a wide line before many short ones.
    let capacity = ends.len().min(text.len() / (5 * first.len()));
    let mut members: Vec<_> = first.keys().map(|name| Member::new(name, capacity)).collect::<Option<_>>()?;
    let mut general = Vec::new();
    let mut length = 0;
    for (row, end) in ends.into_iter().enumerate() {
        let line = &text[length..end];
        if push_plain_line(line, &mut members).is_none() {
            members.iter_mut().for_each(|member| member.cells.truncate(row));
            let Some(map) = parse_map(line).filter(|map| map.keys().eq(first.keys())) else { break };
            members.iter_mut().for_each(|member| member.cells.push(Cell::Null));
            general.push((row, map));
        }
        length = end + 1;
    }
    for (row, map) in &general {
        members.iter_mut().zip(map.values()).for_each(|(member, value)| member.cells[*row] = value.into());
    }
    let columns = members.iter().map(|member| Arc::new(Column::new(&member.cells)));
    let columns = Columns::new(first.keys().cloned().zip(columns).collect()).ok()?;
    (columns.len() >= MIN_COLUMN_ROWS).then_some((columns, length))
}

/// A key of the lines, with its cells so far.
struct Member<'t> {
    /// The key as JSON, and its colon.
    label: String,
    cells: Vec<Cell<'t>>,
}

impl Member<'_> {
    fn new(name: &Text, capacity: usize) -> Option<Self> {
        Some(Self {
            label: Value::from(name.clone()).to_json().ok()? + ":",
            cells: Vec::with_capacity(capacity),
        })
    }
}

fn parse_map(line: &str) -> Option<Map> {
    // The reader of lines reports zero bytes as damage.
    Value::from_external_json(line.as_bytes()).ok()?.into_map().ok().filter(|_| !line.contains('\0'))
}

/// Adds a cell to each of `members`. Returns `None` unless the line is plain; some may then have got one.
fn push_plain_line<'t>(line: &'t str, members: &mut [Member<'t>]) -> Option<()> {
    let bytes = line.as_bytes();
    let after_space = |at: usize| at + usize::from(bytes.get(at) == Some(&b' '));
    let mut at = 0;
    let mut opener = b'{';
    for Member { label, cells } in members {
        if *bytes.get(at)? != opener {
            return None;
        }
        at = after_space(at + 1);
        if !bytes[at..].starts_with(label.as_bytes()) {
            return None;
        }
        at = push_plain_value(line, after_space(at + label.len()), cells)?;
        opener = b',';
    }
    matches!(&bytes[at..], b"}" | b"}\r").then_some(())
}

/// Adds the value that begins at `start`, and returns its end.
fn push_plain_value<'t>(line: &'t str, start: usize, cells: &mut Vec<Cell<'t>>) -> Option<usize> {
    let bytes = line.as_bytes();
    if *bytes.get(start)? == b'"' {
        let end =
            start + 1 + bytes[start + 1..].iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
        cells.push(Cell::Text(&line[start + 1..end]));
        return (bytes[end] == b'"').then_some(end + 1);
    }
    let end = start + bytes[start..].iter().position(|byte| matches!(byte, b',' | b'}'))?;
    match &bytes[start..end] {
        b"null" => cells.push(Cell::Null),
        b"true" => cells.push(Cell::Bool(true)),
        b"false" => cells.push(Cell::Bool(false)),
        // In JSON, these are no integers.
        [b'-', b'0'] | [b'-', b'0', b'0', ..] => return None,
        _ => cells.push(Decimal::parse(&line[start..end])?.number),
    }
    Some(end)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PLAIN_LINE: &str = "{\"a\":1,\"b\":\"x\"}\n";

    fn any_line() -> impl Strategy<Value = String> {
        let value = || {
            prop_oneof![
                r"-?[0-9]{1,21}(\.[0-9]{1,21})?(e-?[0-9])?",
                r"-?0{1,3}(\.0)?|null|true|false|nan|\[1,2\]|\{\}",
                r#""([aä,} ]|\\n|\\"|\\u00e4){0,4}""#,
                r#"[-"\\1.,}\t\x00]{0,3}"#,
            ]
        };
        (value(), " ?", "[bbbc]", value(), r"\r?|[ x\x00]").prop_map(|(first, space, key, second, end)| {
            format!("{{\"a\":{space}{first},{space}\"{key}\":{second}}}{end}\n")
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn columns_hold_what_the_general_parser_reads(lines in prop::collection::vec(any_line(), 1..4)) {
            let text = PLAIN_LINE.repeat(MIN_COLUMN_ROWS) + &lines.concat() + "{\"a\":1,\"b\":2}";
            let (columns, length) = parse_columns(text.as_bytes()).unwrap();
            let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
            let expected: Vec<_> = whole.map_while(parse_map).take_while(|map| map.contains_key("b")).collect();
            prop_assert_eq!(format!("{columns:?}"), format!("{expected:?}"));
            prop_assert_eq!(text[..length].matches('\n').count(), expected.len());
        }
    }
}
