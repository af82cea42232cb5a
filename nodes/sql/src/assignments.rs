//! Finds the placeholders that an `INSERT` or an `UPDATE` stores in a column as they are.

use std::{ops::Range, sync::Arc};

use crate::tokens::{SqlToken, unquote};

/// The columns that a statement sets to a parameter.
#[derive(Clone, Debug, Default)]
pub(crate) struct Assignments {
    /// The schema, if given, and the name of the table.
    pub(crate) table: Vec<String>,
    pub(crate) columns: Vec<Assignment>,
}

/// A column with the indices of its placeholder and of the parameter for that.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    pub(crate) column: ColumnRef,
    pub(crate) placeholder: usize,
    pub(crate) parameter: usize,
}

#[derive(Clone, Debug)]
pub(crate) enum ColumnRef {
    Name(Arc<str>),
    /// The position in the table, for an `INSERT` without a list of columns.
    Position(usize),
}

/// A part of a statement.
#[derive(Clone, Copy)]
enum Clause {
    Start,
    Target,
    Values,
    Set,
    Other,
}

/// The tokens that may follow the whole value for a column. The empty one stands for the end of the statement.
const VALUE_ENDS: [&str; 10] = [",", ")", ";", "", "where", "from", "returning", "on", "order", "limit"];

impl Assignments {
    /// Reads `VALUES (?, ?)` and `SET column = ?`. Each of `placeholders` has a byte range and its parameter.
    pub(crate) fn find(
        text: &str,
        tokens: &[(SqlToken, Range<usize>)],
        placeholders: &[(Range<usize>, usize)],
    ) -> Self {
        let words: Vec<String> =
            tokens.iter().map(|(_, span)| text[span.clone()].to_ascii_lowercase()).collect();
        let word = |index: usize| words.get(index).map_or("", String::as_str);
        let mut found = Self::default();
        let mut clause = Clause::Start;
        let mut names: Vec<Arc<str>> = Vec::new();
        let mut depth = 0_usize;
        let mut position = 0;
        // The index of the last part of the table's name.
        let mut table_end = 0;
        for (index, (_, span)) in tokens.iter().enumerate() {
            let previous = word(index.wrapping_sub(1));
            match (clause, depth, word(index)) {
                (_, _, "(") => depth += 1,
                (_, _, ")") => depth = depth.saturating_sub(1),
                (Clause::Start, 0, "insert" | "replace" | "into" | "update") => clause = Clause::Target,
                (Clause::Target, 0, "values") => clause = Clause::Values,
                (Clause::Target, 0, "value") if !found.table.is_empty() && previous != "." => {
                    clause = Clause::Values;
                }
                (_, 0, "set") => clause = Clause::Set,
                // `ON DUPLICATE KEY UPDATE`
                (_, 0, "update") if previous == "key" => clause = Clause::Set,
                (_, 0, "select" | "on" | "from" | "where" | "returning") => clause = Clause::Other,
                // `UPDATE OR IGNORE table`
                (Clause::Target, 0, name) if name == "or" || previous == "or" => {}
                (Clause::Target, 0, "into" | "ignore" | "low_priority") => {}
                (Clause::Target, 0, "delayed" | "high_priority")
                    if matches!(previous, "insert" | "replace") => {}
                (Clause::Target, 0, _)
                    if found.table.is_empty() || (previous == "." && index == table_end + 2) =>
                {
                    table_end = index;
                    // MySQL distinguishes tables by their letter case.
                    found.table.push(unquote(&text[span.clone()]));
                }
                (Clause::Target, 1, name) if name != "," => names.push(unquote(name).into()),
                (Clause::Values, 0, ",") => position = 0,
                (Clause::Values, 1, ",") => position += 1,
                _ => {}
            }
            let Ok(placeholder) = placeholders.binary_search_by_key(&span.start, |(span, _)| span.start)
            else {
                continue;
            };
            let column = match (clause, depth, previous) {
                _ if !VALUE_ENDS.contains(&word(index + 1)) => continue,
                (Clause::Values, 1, "(" | ",") => {
                    names.get(position).cloned().map_or(ColumnRef::Position(position), ColumnRef::Name)
                }
                (Clause::Set, 0, "=") if is_assigned(&words, index - 1, table_end) => {
                    ColumnRef::Name(unquote(word(index - 2)).into())
                }
                _ => continue,
            };
            found.columns.push(Assignment { column, placeholder, parameter: placeholders[placeholder].1 });
        }
        found
    }
}

/// Returns whether the `=` at the index `equals` sets a column of the table whose name ends at `table_end`.
fn is_assigned(words: &[String], equals: usize, table_end: usize) -> bool {
    let word = |index: usize| words.get(index).map_or("", String::as_str);
    let mut start = equals.wrapping_sub(1);

    // MySQL allows `table.column`, which may also belong to a joined table.
    if word(start.wrapping_sub(1)) == "." {
        let alias = if word(table_end + 1) == "as" { table_end + 2 } else { table_end + 1 };
        let qualifier = unquote(word(start.wrapping_sub(2)));
        if qualifier != unquote(word(table_end)) && qualifier != unquote(word(alias)) {
            return false;
        }
    }
    while word(start.wrapping_sub(1)) == "." {
        start = start.wrapping_sub(2);
    }
    matches!(word(start.wrapping_sub(1)), "set" | "update" | ",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tokens::{Dialect, scan};

    #[test]
    fn only_parameters_that_are_stored_unchanged_are_assignments() {
        for (sql, expected) in [
            ("INSERT INTO t VALUES (?, f(?, ?), ?), (1, ? + 1, ?)", "t 0=0 2=3 2=5"),
            ("REPLACE INTO main.[T 1] AS x (a, \"b \"\"\") VALUES (?, ?);", "main.T 1 a=0 b \"=1"),
            ("INSERT INTO t (a) VALUES (?) ON CONFLICT (a) DO UPDATE SET b = ? WHERE c = ?", "t a=0 b=1"),
            ("WITH w AS (VALUES (?)) UPDATE OR IGNORE t SET a = ?, b = c = ?, d = ?", "t a=1 d=3"),
            ("INSERT INTO `T` (a) VALUE (?) ON DUPLICATE KEY UPDATE b = ?, c = ?", "T a=0 b=1 c=2"),
            ("UPDATE IGNORE t SET a = ? LIMIT ?", "t a=0"),
            ("UPDATE d.t SET t.a = ?, d.`t`.b = ?, c = t.a = ?", "d.t a=0 b=1"),
            ("UPDATE t r SET r.a = ?", "t a=0"),
            ("UPDATE t AS r JOIN d.u ON r.id = u.id SET u.a = ?, r.b = ?", "t b=1"),
            ("INSERT t (a) VALUES (?)", "t a=0"),
            ("REPLACE DELAYED t SET a = ?", "t a=0"),
            ("INSERT OR REPLACE INTO delayed (a) VALUES (?)", "delayed a=0"),
            ("INSERT INTO t SELECT a, b = ? FROM u", "t"),
            ("DELETE FROM t WHERE a = ?", ""),
        ] {
            let tokens = scan(sql, Dialect::Sqlite);
            let spans = sql.match_indices('?').map(|(offset, _)| offset..offset + 1);
            let placeholders: Vec<_> = spans.zip(0_usize..).collect();
            let found = Assignments::find(sql, &tokens, &placeholders);
            let mut parts = vec![found.table.join(".")];
            parts.extend(found.columns.iter().map(|assignment| match &assignment.column {
                ColumnRef::Name(name) => format!("{name}={}", assignment.parameter),
                ColumnRef::Position(position) => format!("{position}={}", assignment.parameter),
            }));
            assert_eq!(parts.join(" "), expected, "{sql}");
        }
    }
}
