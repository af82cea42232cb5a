//! A SQL scanner that finds placeholders and keywords outside strings, comments and quoted names.

use std::ops::Range;

/// The SQL dialect of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// SQLite.
    Sqlite,
    /// PostgreSQL.
    Postgres,
    /// MySQL and MariaDB.
    MySql,
}

impl Dialect {
    /// Returns the maximum number of parameters in one statement.
    pub(crate) fn max_parameters(self) -> usize {
        match self {
            Self::Sqlite => 32_766,
            Self::Postgres | Self::MySql => 65_535,
        }
    }
}

/// A token of a SQL statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SqlToken {
    /// A bare word: a keyword or a name.
    Word,
    /// `?`
    Question,
    /// `$1` or `?1`
    Numbered(usize),
    /// `:name`; the name starts after the colon.
    Named,
    /// `;`
    Semicolon,
    /// `(`
    Open,
    /// `)`
    Close,
    /// Anything else except white space and comments.
    Other,
}

/// Returns a name without its quotes.
pub(crate) fn unquote(name: &str) -> String {
    let quotes = [("\"", "\""), ("`", "`"), ("'", "'"), ("[", "]")];
    let unquoted = quotes.into_iter().find_map(|(open, close)| {
        Some(name.strip_prefix(open)?.strip_suffix(close)?.replace(&close.repeat(2), close))
    });
    unquoted.unwrap_or_else(|| name.to_owned())
}

/// Returns the tokens of `sql` with their byte ranges.
pub(crate) fn scan(sql: &str, dialect: Dialect) -> Vec<(SqlToken, Range<usize>)> {
    let mut scanner = SqlScanner::new(sql, dialect);
    let mut tokens = Vec::new();
    while scanner.position < sql.len() {
        let start = scanner.position;
        if let Some(token) = scanner.token() {
            tokens.push((token, start..scanner.position));
        }
    }
    tokens
}

/// Returns whether the first word of the MySQL statement `sql` depends on the server, as in `/*!90000 SELECT */ USE b`.
///
/// A statement that is one such comment runs whole or not at all.
pub(crate) fn has_conditional_start(sql: &str) -> bool {
    let mut scanner = SqlScanner::new(sql, Dialect::MySql);
    while scanner.position < sql.len() {
        if let [b'/', b'*', b'M', b'!', ..] | [b'/', b'*', b'!', b'0'..=b'9', ..] =
            scanner.sql[scanner.position..]
        {
            // A server that skips the comment ignores the quotes in it.
            let rest = sql[scanner.position..].split_once("*/").map_or("", |(_, rest)| rest);
            return rest.contains(|letter: char| letter != ';' && !letter.is_ascii_whitespace());
        }
        if scanner.token() == Some(SqlToken::Word) {
            break;
        }
    }
    false
}

struct SqlScanner<'a> {
    sql: &'a [u8],
    position: usize,
    dialect: Dialect,
    /// Whether a value or a name ends directly before this position, so that a colon belongs to a slice: `a[1:n]`.
    after_operand: bool,
    /// Whether this position is within `/*! .. */`, whose content MySQL runs.
    in_executable_comment: bool,
}

impl<'a> SqlScanner<'a> {
    fn new(sql: &'a str, dialect: Dialect) -> Self {
        Self { sql: sql.as_bytes(), position: 0, dialect, after_operand: false, in_executable_comment: false }
    }

    fn peek(&self, ahead: usize) -> u8 {
        self.sql.get(self.position + ahead).copied().unwrap_or(0)
    }

    fn token(&mut self) -> Option<SqlToken> {
        let after_operand = std::mem::replace(&mut self.after_operand, false);
        let first = self.peek(0);
        let mysql = self.dialect == Dialect::MySql;
        match (first, self.peek(1)) {
            // In MySQL, `1--1` is a subtraction.
            (b'-', b'-') if !mysql || self.peek(2) <= b' ' => self.skip_line(),
            (b'#', _) if mysql => self.skip_line(),
            (b'/', b'*') if mysql && matches!((self.peek(2), self.peek(3)), (b'!', _) | (b'M', b'!')) => {
                self.enter_executable_comment();
            }
            (b'*', b'/') if self.in_executable_comment => {
                self.position += 2;
                self.in_executable_comment = false;
            }
            (b'/', b'*') => self.skip_comment(),
            _ if first.is_ascii_whitespace() => self.position += 1,
            _ => return Some(self.significant_token(first, after_operand)),
        }
        None
    }

    fn significant_token(&mut self, first: u8, after_operand: bool) -> SqlToken {
        let postgres = self.dialect == Dialect::Postgres;
        let mysql = self.dialect == Dialect::MySql;
        self.after_operand = true;
        match first {
            b'\'' | b'"' => self.quoted(first, mysql),
            b'`' if !postgres => self.quoted(b'`', false),
            b'[' if self.dialect == Dialect::Sqlite => self.quoted(b']', false),
            b'e' | b'E' if postgres && self.peek(1) == b'\'' => {
                self.position += 1;
                self.quoted(b'\'', true)
            }
            b'$' if postgres && !after_operand && self.dollar_quoted() => SqlToken::Other,
            b'$' | b'?' if self.peek(1).is_ascii_digit() => {
                self.position += 1;
                SqlToken::Numbered(self.number())
            }
            b'?' => self.single(SqlToken::Question),
            b':' if self.peek(1) == b':' => {
                self.position += 2;
                self.after_operand = false;
                SqlToken::Other
            }
            b':' if !after_operand && starts_word(self.peek(1)) => {
                self.position += 1;
                self.word();
                SqlToken::Named
            }
            b';' => self.separator(SqlToken::Semicolon),
            b'(' => self.separator(SqlToken::Open),
            b')' => self.single(SqlToken::Close),
            b']' => self.single(SqlToken::Other),
            _ if starts_word(first) || first.is_ascii_digit() => {
                self.word();
                SqlToken::Word
            }
            _ => self.separator(SqlToken::Other),
        }
    }

    fn single(&mut self, token: SqlToken) -> SqlToken {
        self.position += 1;
        token
    }

    fn separator(&mut self, token: SqlToken) -> SqlToken {
        self.after_operand = false;
        self.single(token)
    }

    fn word(&mut self) {
        while continues_word(self.peek(0)) {
            self.position += 1;
        }
    }

    fn number(&mut self) -> usize {
        let mut number = 0_usize;
        while self.peek(0).is_ascii_digit() {
            number = number.saturating_mul(10).saturating_add(usize::from(self.peek(0) - b'0'));
            self.position += 1;
        }
        number
    }

    /// Skips a quoted string or name. A doubled quote does not end it.
    fn quoted(&mut self, end: u8, backslashes: bool) -> SqlToken {
        self.position += 1;
        while self.position < self.sql.len() {
            let byte = self.peek(0);
            self.position += 1;
            if backslashes && byte == b'\\' {
                self.position += 1;
            } else if byte == end {
                if self.peek(0) != end {
                    break;
                }
                self.position += 1;
            }
        }
        self.position = self.position.min(self.sql.len());
        SqlToken::Other
    }

    /// Skips a string between `$tag$` and `$tag$`, and returns whether one starts here.
    fn dollar_quoted(&mut self) -> bool {
        let rest = &self.sql[self.position..];
        let tag = 1 + rest[1..].iter().take_while(|byte| continues_word(**byte) && **byte != b'$').count();
        if rest.get(tag) != Some(&b'$') || rest[1].is_ascii_digit() {
            return false;
        }
        let (mark, body) = rest.split_at(tag + 1);
        let length = body.windows(mark.len()).position(|window| window == mark);
        self.position += mark.len() + length.map_or(body.len(), |length| length + mark.len());
        true
    }

    fn skip_line(&mut self) {
        while self.position < self.sql.len() && self.peek(0) != b'\n' {
            self.position += 1;
        }
    }

    /// Skips `/*!` or `/*M!`, and the version that may follow.
    fn enter_executable_comment(&mut self) {
        self.position += if self.peek(2) == b'M' { 4 } else { 3 };
        self.number();
        self.in_executable_comment = true;
    }

    /// Skips a block comment. PostgreSQL comments nest.
    fn skip_comment(&mut self) {
        let mut depth = 0_usize;
        while self.position < self.sql.len() {
            match (self.peek(0), self.peek(1)) {
                (b'/', b'*') if depth == 0 || self.dialect == Dialect::Postgres => depth += 1,
                (b'*', b'/') => depth -= 1,
                _ => {
                    self.position += 1;
                    continue;
                }
            }
            self.position += 2;
            if depth == 0 {
                break;
            }
        }
        self.position = self.position.min(self.sql.len());
    }
}

fn starts_word(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || byte == b'_' || byte >= 0x80
}

fn continues_word(byte: u8) -> bool {
    starts_word(byte) || byte.is_ascii_digit() || byte == b'$'
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns the text of each placeholder in `sql`.
    fn placeholders(sql: &str, dialect: Dialect) -> Vec<&str> {
        let is_placeholder =
            |token: &SqlToken| matches!(token, SqlToken::Question | SqlToken::Numbered(_) | SqlToken::Named);
        scan(sql, dialect)
            .into_iter()
            .filter(|(token, _)| is_placeholder(token))
            .map(|(_, span)| &sql[span])
            .collect()
    }

    #[test]
    fn placeholders_are_found_in_every_style() {
        for dialect in [Dialect::Sqlite, Dialect::Postgres, Dialect::MySql] {
            let sql = "select ?, $2, ?3, :name, (:a_1),:b from t where x=:c";
            assert_eq!(placeholders(sql, dialect), ["?", "$2", "?3", ":name", ":a_1", ":b", ":c"]);
        }
    }

    #[test]
    fn nothing_is_found_in_strings_comments_and_quoted_names() {
        let both = [
            "select '? :a $1', 'it''s ?', \"a ? \"\" :b\"",
            "select 1 -- ? :a $1\n, 2",
            "select /* ? :a '*/ 1",
            "select 'open ? :a",
            "select /* open ? :a",
        ];
        for sql in both {
            assert!(placeholders(sql, Dialect::Sqlite).is_empty(), "{sql}");
            assert!(placeholders(sql, Dialect::Postgres).is_empty(), "{sql}");
        }
        for sql in [
            "select $$ ? :a $1 $$, $f$ ? $$ :b $f$",
            "select E'it\\'s ? :a'",
            "select /* /* ? */ :a */ 1",
            "select a::int, b[1:n], c[2:3], foo$1",
        ] {
            assert!(placeholders(sql, Dialect::Postgres).is_empty(), "{sql}");
        }
        for sql in ["select `? :a`", "select [? :a]"] {
            assert!(placeholders(sql, Dialect::Sqlite).is_empty(), "{sql}");
        }
    }

    #[test]
    fn placeholders_after_strings_and_comments_are_found() {
        assert_eq!(placeholders("select '\\', ?", Dialect::Postgres), ["?"]);
        assert_eq!(placeholders("select e'\\'', ?", Dialect::Postgres), ["?"]);
        assert_eq!(placeholders("select /* /* */ ? */ 1", Dialect::Sqlite), ["?"]);
        assert_eq!(placeholders("select a[:n], x::int, $1::date", Dialect::Postgres), [":n", "$1"]);
        assert_eq!(placeholders("select $a, $1", Dialect::Postgres), ["$1"]);
    }

    #[test]
    fn mysql_has_its_own_quotes_and_comments() {
        for (sql, expected) in [
            (r#"select 'it\'s ? :a', "\" ?", `? :a`, :b"#, vec![":b"]),
            (r"select 'C:\\', ?, `\`, ?", vec!["?", "?"]),
            ("select 1 # it's ? :a\n, :b", vec![":b"]),
            ("select 1--?, 2 -- :a", vec!["?"]),
            ("select /*!50700 :a */ /*M! :b */ /*+ :c */ /* /* */ :d", vec![":a", ":b", ":d"]),
            ("select @a := ?, j->'$[0]'", vec!["?"]),
        ] {
            assert_eq!(placeholders(sql, Dialect::MySql), expected, "{sql}");
        }
    }

    #[test]
    fn start_that_a_server_may_skip_is_found() {
        for (sql, expected) in [
            ("/*M!999999 SELECT */ USE b", true),
            ("/* a */ /*!99999 SELECT */ START TRANSACTION", true),
            ("/*M! SELECT */ USE b", true),
            ("/*!99999 SELECT ' */ USE b -- ' */", true),
            ("/*!40101 SET NAMES utf8mb4 */;", false),
            ("/*! SELECT */ 1", false),
            ("SELECT /*!40001 SQL_NO_CACHE */ 1", false),
        ] {
            assert_eq!(has_conditional_start(sql), expected, "{sql}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_scanned_to_its_end(sql in "[ -~\n'\"$?:/*é]{0,60}") {
            for dialect in [Dialect::Sqlite, Dialect::Postgres, Dialect::MySql] {
                let mut end = 0;
                for (_, at) in scan(&sql, dialect) {
                    prop_assert!(at.start >= end && at.end > at.start && at.end <= sql.len());
                    prop_assert!(sql.is_char_boundary(at.start) && sql.is_char_boundary(at.end));
                    end = at.end;
                }
            }
        }
    }
}
