//! Lets a list be the parameter of `IN (?)`. In SQLite and PostgreSQL it stays one parameter, so it may have
//! any length.

use std::ops::Range;

use kailash_core::{Error, Result, Value};

use crate::tokens::{Dialect, SqlToken};

/// The SQL that replaces `IN (?)`.
#[derive(Clone, Debug)]
pub(crate) struct ListTest {
    /// The bytes of the query that it replaces.
    pub(crate) span: Range<usize>,
    /// The text before and after the placeholder.
    pub(crate) before: &'static str,
    pub(crate) after: &'static str,
}

impl ListTest {
    /// Returns the test for the placeholder at byte `offset`, if that stands alone after `IN`.
    pub(crate) fn find(
        text: &str,
        tokens: &[(SqlToken, Range<usize>)],
        offset: usize,
        dialect: Dialect,
    ) -> Option<Self> {
        let is = |index: usize, word: &str| {
            tokens.get(index).is_some_and(|(_, span)| text[span.clone()].eq_ignore_ascii_case(word))
        };
        let placeholder = tokens.partition_point(|(_, span)| span.start < offset);
        let brackets = usize::from(is(placeholder.wrapping_sub(1), "(") && is(placeholder + 1, ")"));
        let keyword = placeholder.checked_sub(1 + brackets).filter(|index| is(*index, "in"))?;
        let (first, before, after) = match dialect {
            // With `+`, the items are converted to the type of the column, like those of a written list.
            Dialect::Sqlite => (keyword, "IN (SELECT +value FROM json_each(", "))"),
            Dialect::Postgres if is(keyword.wrapping_sub(1), "not") => (keyword - 1, "<> ALL(", ")"),
            Dialect::Postgres => (keyword, "= ANY(", ")"),
            Dialect::MySql => (keyword, "IN (", ")"),
        };
        Some(Self { span: tokens[first].1.start..tokens[placeholder + brackets].1.end, before, after })
    }
}

/// Converts a numeric array to a list, and checks that the items of a list can equal a cell.
///
/// # Errors
/// Kind `Invalid`, code `sql.parameters`.
pub(crate) fn plain_list(value: &Value) -> Result<Value> {
    if let Value::Array(array) = value {
        return Ok((0..array.len()).filter_map(|index| array.numbers().get(index)).collect());
    }
    let mut items = value.as_list().into_iter().flatten();
    match items
        .find(|item| matches!(item, Value::List(_) | Value::Map(_) | Value::Array(_) | Value::Bytes(_)))
    {
        Some(item) => {
            let message = format!("the list for `IN` must hold numbers or texts, not {}", item.kind());
            Err(Error::invalid("sql.parameters", message).with_hint("take one field of each row with a Map"))
        }
        None => Ok(value.clone()),
    }
}
