//! JMESPath queries with the results of Python's `jmespath`.
//!
//! The `jmespath` crate only parses. Its interpreter sorts the keys of maps, turns sums into floats, cannot order
//! texts and has no limits, so the tree is evaluated here, on shared values.

mod functions;
mod search;
#[cfg(test)]
mod tests;

use jmespath::{ErrorReason, ast::Ast};
use kailash_core::{Error, Result, Value};

use self::search::QuerySearch;
use crate::{
    condition::{EvalFailure, exceeded},
    template::python,
};

/// The maximum length of a query in bytes. A template can insert data as a literal.
const MAX_SOURCE_BYTES: usize = 1 << 20;

/// The maximum number of operators and brackets around a term. The parser recurses for each.
const MAX_NESTING: usize = 128;

/// A parsed query.
pub(super) struct JmesQuery {
    tree: Ast,
    /// The JSON literals. The tree holds their positions, which keeps the order of their keys.
    literals: Vec<Value>,
}

impl JmesQuery {
    /// Parses `source`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `pipeline.jmespath`; kind `Limit`, code `pipeline.work`.
    pub(super) fn parse(source: &str) -> Result<Self> {
        if source.len() > MAX_SOURCE_BYTES {
            return Err(exceeded(format!("has a source of more than {MAX_SOURCE_BYTES} bytes")));
        }
        let (text, literals) = scan(source)?;
        let tree = jmespath::parse(&text).map_err(|error| match error.reason {
            ErrorReason::Parse(reason) => invalid(&reason),
            other => invalid(&other.to_string()),
        })?;
        Ok(Self { tree, literals })
    }

    /// Applies the query to `data`.
    ///
    /// # Errors
    /// As [`JmesQuery::parse`].
    pub(super) fn search(&self, data: &Value) -> Result<Value> {
        QuerySearch::new(&self.literals).visit(&self.tree, data).map_err(|failure| match failure {
            EvalFailure::Raised(message) => invalid(&message),
            EvalFailure::Fatal(error) => error,
        })
    }
}

/// Bounds the depth of the tree, and replaces each JSON literal with its position in the returned list.
fn scan(source: &str) -> Result<(String, Vec<Value>)> {
    let mut text = String::with_capacity(source.len());
    let mut literals = Vec::new();
    // The depth at each open bracket, to which a comma returns.
    let mut open = Vec::new();
    let mut depth = 0;
    let mut rest = source;
    while let Some(c) = rest.chars().next() {
        let length = if matches!(c, '\'' | '"' | '`') { quoted_length(rest, c)? } else { c.len_utf8() };
        let (token, after) = rest.split_at(length);
        match c {
            '[' | '(' | '{' => {
                depth += 1;
                open.push(depth);
            }
            ']' | ')' | '}' => depth = open.pop().unwrap_or(depth),
            ',' => depth = open.last().copied().unwrap_or(depth),
            // The two characters of `&&`, `||` and `==` count once.
            '|' | '&' | '=' if after.starts_with(c) && !text.ends_with(c) => {}
            '.' | '|' | '&' | '!' | '*' | '<' | '>' | '=' => depth += 1,
            _ => {}
        }
        if depth > MAX_NESTING {
            return Err(exceeded(format!("nests more than {MAX_NESTING} brackets and operators")));
        }
        if c == '`' {
            text.push_str(&format!("`{}`", literals.len()));
            literals.push(literal(&token[1..length - 1])?);
        } else {
            text.push_str(token);
        }
        rest = after;
    }
    Ok((text, literals))
}

/// Returns the length of the token at the start of `text`, with both of its quotes.
fn quoted_length(text: &str, quote: char) -> Result<usize> {
    let mut chars = text.char_indices().skip(1);
    while let Some((offset, c)) = chars.next() {
        if c == quote {
            return Ok(offset + 1);
        }
        if c == '\\' {
            chars.next();
        }
    }
    Err(invalid(&format!("a {quote} is not closed")))
}

/// Parses the content of backticks. Python also accepts a text without its quotes.
fn literal(content: &str) -> Result<Value> {
    let content = content.replace("\\`", "`");
    python::parse_json(&content)
        .or_else(|| python::parse_json(&format!("\"{}\"", content.trim_start())))
        .ok_or_else(|| invalid("a literal in backticks is not JSON"))
}

fn invalid(reason: &str) -> Error {
    let reason: String = reason.chars().take(200).collect();
    Error::invalid("pipeline.jmespath", format!("cannot apply the JMESPath expression: {reason}")).with_hint(
        "check `jmespath_expression` against `data`; a number needs backticks, a text single quotes",
    )
}
