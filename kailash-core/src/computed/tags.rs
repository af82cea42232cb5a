//! Finds the tags in a text, and replaces `vars.NAME` in an expression with its value.

use std::ops::Range;

use crate::{Error, Result, Value, validate::Nesting};

/// A part of a text with tags.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Piece<'t> {
    Literal(&'t str),
    /// The expression between `{{` and `}}`.
    Tag(&'t str),
}

/// Splits `text` at its tags.
///
/// # Errors
/// Code `config.tag` for a tag that is not closed.
pub(super) fn split(text: &str) -> Result<Vec<Piece<'_>>> {
    let mut pieces = Vec::new();
    let mut rest = text;
    while let Some((literal, tag)) = rest.split_once("{{") {
        let Some(end) = find_closing(tag, "}}") else {
            let error = Error::invalid("config.tag", "`{{` has no matching `}}`");
            return Err(error.with_hint("close the tag, or write `{{ '{{' }}` for the braces themselves"));
        };
        pieces.extend((!literal.is_empty()).then_some(Piece::Literal(literal)));
        pieces.push(Piece::Tag(tag[..end].trim()));
        rest = &tag[end + 2..];
    }
    pieces.extend((!rest.is_empty()).then_some(Piece::Literal(rest)));
    Ok(pieces)
}

/// Iterates over the bytes of `source` that are outside string literals, with their positions.
fn outside_strings(source: &str) -> impl Iterator<Item = (usize, u8)> {
    let mut quote = None;
    let mut is_escaped = false;
    source.bytes().enumerate().filter(move |(_, byte)| {
        match quote {
            Some(_) if is_escaped => is_escaped = false,
            Some(_) if *byte == b'\\' => is_escaped = true,
            Some(open) if open == *byte => quote = None,
            Some(_) => {}
            None if matches!(byte, b'\'' | b'"') => quote = Some(*byte),
            None => return true,
        }
        false
    })
}

/// Returns the position of `closing` after the expression at the start of `source`, whose maps may end in braces too.
fn find_closing(source: &str, closing: &str) -> Option<usize> {
    let mut depth = 0_usize;
    for (position, byte) in outside_strings(source) {
        match byte {
            _ if depth == 0 && source.as_bytes()[position..].starts_with(closing.as_bytes()) => {
                return Some(position);
            }
            b'{' => depth += 1,
            b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    None
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// Iterates over each `vars.NAME` in the expression `source`: its range and the name.
fn references(source: &str) -> impl Iterator<Item = (Range<usize>, &str)> {
    const PREFIX: &str = "vars.";
    outside_strings(source).filter_map(|(start, _)| {
        let rest = source.get(start..)?.strip_prefix(PREFIX)?;
        let is_inside_name =
            source[..start].bytes().next_back().is_some_and(|b| is_name_byte(b) || b == b'.');
        let name = &rest[..rest.bytes().take_while(|byte| is_name_byte(*byte)).count()];
        (!is_inside_name).then_some((start..start + PREFIX.len() + name.len(), name))
    })
}

/// Returns the name if the expression `source` is nothing but `vars.NAME`.
pub(super) fn only_var(source: &str) -> Option<&str> {
    references(source).next().filter(|(range, _)| range.len() == source.len()).map(|(_, name)| name)
}

/// Replaces each `vars.NAME` in the expression `source` with a literal.
///
/// # Errors
/// A var that is unknown or secret, or too many bytes of them.
pub(super) fn bind_expression(source: &str, nesting: &Nesting) -> Result<String> {
    let mut bound = String::with_capacity(source.len());
    let mut copied = 0;
    for (range, name) in references(source) {
        let value = nesting.vars().plain(name)?;
        nesting.constants().charge(value)?;

        bound.push_str(&source[copied..range.start]);
        bound.push_str(&format!("({})", literal(value)?));
        copied = range.end;
    }
    Ok(bound + &source[copied..])
}

/// Like [`bind_expression`], for the expressions and statements of a template.
pub(super) fn bind_template(source: &str, nesting: &Nesting) -> Result<String> {
    let mut bound = String::with_capacity(source.len());
    let mut rest = source;
    while let Some(start) = rest.as_bytes().windows(2).position(|pair| pair == b"{{" || pair == b"{%") {
        let (before, tag) = rest.split_at(start + 2);
        // The node reports a tag that is not closed.
        let end = find_closing(tag, if before.ends_with('%') { "%}" } else { "}}" }).unwrap_or(0);
        bound.push_str(before);
        bound.push_str(&bind_expression(&tag[..end], nesting)?);
        rest = &tag[end..];
    }
    Ok(bound + rest)
}

/// Writes `value` as an expression.
fn literal(value: &Value) -> Result<String> {
    Ok(match value {
        Value::Null => "none".to_owned(),
        Value::List(items) => {
            format!("[{}]", items.iter().map(literal).collect::<Result<Vec<_>>>()?.join(", "))
        }
        Value::Map(map) => {
            let entries = map
                .iter()
                .map(|(name, value)| Ok(format!("{}: {}", literal(&name.clone().into())?, literal(value)?)));
            format!("{{{}}}", entries.collect::<Result<Vec<_>>>()?.join(", "))
        }
        other => other.to_json()?,
    })
}
