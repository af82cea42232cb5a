//! Detects statements that change their session: settings, locks, temporary tables, attached files.
//!
//! A connection that ran such a statement is closed instead of reused. A false positive costs only a new connection.

use std::ops::Range;

use crate::tokens::{Dialect, SqlToken};

/// The first keywords of statements that change a PostgreSQL session.
const POSTGRES_KEYWORDS: [&str; 12] = [
    "set",
    "reset",
    "listen",
    "unlisten",
    "prepare",
    "deallocate",
    "declare",
    "discard",
    "load",
    "lock",
    "do",
    "call",
];
/// Parts of the names of functions that change a PostgreSQL session.
const POSTGRES_FUNCTIONS: [&str; 5] = ["set_config", "pg_advisory", "pg_try_advisory", "setseed", "dblink"];
/// The first keywords of statements that change a MySQL session.
const MYSQL_KEYWORDS: [&str; 11] =
    ["set", "use", "lock", "flush", "backup", "prepare", "execute", "call", "do", "handler", "xa"];
/// The first keywords of statements that change a SQLite session.
const SQLITE_KEYWORDS: [&str; 3] = ["attach", "detach", "pragma"];

/// Returns whether the statement `text` may change its session.
pub(crate) fn may_change(text: &str, tokens: &[(SqlToken, Range<usize>)], dialect: Dialect) -> bool {
    let mut words =
        tokens.iter().filter(|(token, _)| *token == SqlToken::Word).map(|(_, span)| &text[span.clone()]);
    let Some(first) = words.next().map(str::to_ascii_lowercase) else { return false };
    match dialect {
        Dialect::Sqlite => {
            SQLITE_KEYWORDS.contains(&first.as_str()) || creates_temporary(&first, text, tokens)
        }
        Dialect::Postgres => {
            // Searching the whole text also covers quoted names.
            let lower = text.to_ascii_lowercase();
            POSTGRES_KEYWORDS.contains(&first.as_str())
                || POSTGRES_FUNCTIONS.iter().any(|name| lower.contains(name))
                || lower.contains("pg_temp")
                || creates_temporary(&first, text, tokens)
        }
        Dialect::MySql => {
            let is_at_sign = |offset: usize| text.as_bytes().get(offset) == Some(&b'@');
            // `@@name` is a setting, which only `SET` changes.
            let has_variable = tokens.iter().any(|(_, span)| {
                is_at_sign(span.start) && !is_at_sign(span.end) && !is_at_sign(span.start.wrapping_sub(1))
            });
            MYSQL_KEYWORDS.contains(&first.as_str())
                || has_variable
                || words.any(|word| word.eq_ignore_ascii_case("get_lock"))
                || creates_temporary(&first, text, tokens)
        }
    }
}

/// Returns whether the statement is `CREATE TEMP ..` or `SELECT .. INTO TEMP ..`.
fn creates_temporary(first: &str, text: &str, tokens: &[(SqlToken, Range<usize>)]) -> bool {
    let mut after_into = false;
    for (token, span) in tokens {
        // Column definitions follow the parenthesis.
        if *token == SqlToken::Open && first == "create" {
            return false;
        }
        if *token != SqlToken::Word {
            after_into = false;
            continue;
        }
        let word = text[span.clone()].to_ascii_lowercase();
        match word.as_str() {
            "temp" | "temporary" if first == "create" || after_into => return true,
            "local" | "global" => {}
            word => after_into = word == "into" && first != "insert",
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tokens::scan;

    fn changes_session(sql: &str, dialect: Dialect) -> bool {
        may_change(sql, &scan(sql, dialect), dialect)
    }

    #[test]
    fn session_changes_are_detected() {
        for sql in [
            "SET search_path = other",
            "/* first */ listen orders",
            "SELECT set_config('role', 'x', false)",
            "SELECT \"pg_advisory_lock\"(7)",
            "CREATE TEMP TABLE t (id INT)",
            "create or replace temporary view v as select 1",
            "SELECT 1 AS a INTO LOCAL TEMP t",
            "DO $$ BEGIN SET search_path = other; END $$",
        ] {
            assert!(changes_session(sql, Dialect::Postgres), "{sql}");
        }
        for sql in ["pragma foreign_keys = on", "ATTACH 'a.db' AS a", "CREATE TABLE temp.t (id)"] {
            assert!(changes_session(sql, Dialect::Sqlite), "{sql}");
        }
        for sql in ["/*!40101 SET NAMES latin1 */", "# a\nUSE b", "SELECT @a := 1", "SELECT GET_LOCK('a', 0)"]
        {
            assert!(changes_session(sql, Dialect::MySql), "{sql}");
        }
    }

    #[test]
    fn ordinary_statements_do_not_change_the_session() {
        for sql in [
            "UPDATE t SET temp = 1",
            "SELECT temp FROM sensors",
            "SELECT @@version, 'a@b'",
            "INSERT INTO temp VALUES (1)",
            "CREATE TABLE sensors (temp REAL)",
        ] {
            for dialect in [Dialect::Sqlite, Dialect::Postgres, Dialect::MySql] {
                assert!(!changes_session(sql, dialect), "{sql}");
            }
        }
    }
}
