//! Classifies a SQL statement by its keywords.

use std::ops::Range;

use kailash_core::{Error, Result};

use crate::tokens::{Dialect, SqlToken, scan};

/// The blocks of MySQL that close with `END` and their keyword. Their start is not counted, because `IF` and `REPEAT` are
/// also functions.
const UNCOUNTED_BLOCKS: [&str; 4] = ["if", "loop", "repeat", "while"];

/// Rejects an empty query, transaction control, and more than one statement.
pub(crate) fn check_single(text: &str, tokens: &[(SqlToken, Range<usize>)]) -> Result<()> {
    let words = || words(text, tokens);
    let Some((first, _)) = tokens.iter().find(|(token, _)| *token != SqlToken::Semicolon) else {
        return Err(Error::invalid("sql.empty", "the query is empty").at("query"));
    };
    let starts_with =
        |word: &str| *first == SqlToken::Word && words().next().is_some_and(|w| w.eq_ignore_ascii_case(word));
    let control = ["begin", "start", "commit", "end", "rollback", "abort", "savepoint", "release"];
    if control.into_iter().any(starts_with) {
        return Err(Error::invalid("sql.transaction", "a query cannot begin or end a transaction")
            .at("query")
            .with_hint(
                "each query runs in its own transaction; use SQLBulkUpsert to write many rows in one",
            ));
    }
    // The body of a trigger or function contains statements between BEGIN and END.
    let creates = starts_with("create");
    let mut depth = 0_usize;
    let mut ended = false;
    let lower = |index: usize| match tokens.get(index) {
        Some((_, span)) => text[span.clone()].to_ascii_lowercase(),
        None => String::new(),
    };
    for (index, (token, span)) in tokens.iter().enumerate() {
        match token {
            SqlToken::Semicolon => ended |= depth == 0 && span.start > 0,
            _ if ended => {
                return Err(Error::invalid("sql.statements", "the query has more than one statement")
                    .at("query")
                    .with_hint("use a separate node for each statement"));
            }
            SqlToken::Word if creates => match lower(index).as_str() {
                "case" if lower(index - 1) == "end" => {}
                "begin" | "case" => depth += 1,
                "end" if UNCOUNTED_BLOCKS.contains(&lower(index + 1).as_str()) => {}
                "end" => depth = depth.saturating_sub(1),
                _ => {}
            },
            _ => {}
        }
    }
    Ok(())
}

/// Returns the bare words of `text`.
pub(crate) fn words<'a>(
    text: &'a str,
    tokens: &'a [(SqlToken, Range<usize>)],
) -> impl Iterator<Item = &'a str> {
    tokens.iter().filter(|(token, _)| *token == SqlToken::Word).map(move |(_, span)| &text[span.clone()])
}

/// Returns whether `word` starts an insert, update or delete wherever it occurs.
pub(crate) fn is_write_verb(word: &str) -> bool {
    ["insert", "update", "delete", "merge"].iter().any(|verb| word.eq_ignore_ascii_case(verb))
}

/// Returns whether SQLite cannot change anything with the statement `text`.
///
/// No such rule holds for a server, where a `SELECT` may call a function that writes.
pub(crate) fn is_sqlite_read(text: &str) -> bool {
    let tokens = scan(text, Dialect::Sqlite);
    let mut words = words(text, &tokens);
    match words.next().unwrap_or_default().to_ascii_lowercase().as_str() {
        "select" | "values" => true,
        // `INTO` finds `REPLACE INTO`, whose verb is also the name of a function.
        "with" => !words.any(|word| is_write_verb(word) || word.eq_ignore_ascii_case("into")),
        _ => false,
    }
}

/// Returns whether the main verb inserts, updates or deletes rows.
pub(crate) fn changes_rows(text: &str, tokens: &[(SqlToken, Range<usize>)]) -> bool {
    let mut depth = 0_usize;
    for (token, span) in tokens {
        match token {
            SqlToken::Open => depth += 1,
            SqlToken::Close => depth = depth.saturating_sub(1),
            SqlToken::Word if depth == 0 => match text[span.clone()].to_ascii_lowercase().as_str() {
                "insert" | "update" | "delete" | "replace" | "merge" => return true,
                "with" | "recursive" => {}
                "select" | "values" | "create" | "drop" | "alter" | "explain" | "pragma" | "show"
                | "table" => {
                    return false;
                }
                _ => {}
            },
            _ => {}
        }
    }
    false
}
