//! Finds the columns that a statement compares with a placeholder, and the tables that may have them.
//!
//! MySQL does not name the types of parameters, so their columns are the only evidence. A comparison that is not found
//! leaves its value as it is.

use std::{collections::HashSet, ops::Range};

use crate::tokens::{SqlToken, unquote};

/// The comparisons of one statement.
#[derive(Clone, Debug, Default)]
pub(crate) struct Comparisons {
    /// The schema, if given, and the name of each table. Some may be other things, such as common table expressions.
    pub(crate) tables: Vec<Vec<String>>,
    /// What each placeholder is compared with, in the order of the placeholders.
    pub(crate) operands: Vec<Option<Operand>>,
}

/// The other side of a placeholder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operand {
    /// The column in `=`, `<>` or `IN`.
    Equality(String),
    /// The column in `<`, `>` or `BETWEEN`.
    Order(String),
    /// `CAST(? AS DATETIME)`
    DateTimeCast,
    /// A column of a result, with the type that the server has named.
    Typed(String),
}

/// The keywords that end a list of tables.
const TABLE_LIST_ENDS: [&str; 8] = ["where", "set", "group", "order", "having", "limit", "select", "union"];
/// The symbols after which a name is a variable or only a part of an expression.
const NAME_PREFIXES: [&str; 9] = ["@", "+", "-", "*", "/", "%", "&", "|", "^"];

impl Comparisons {
    /// Reads `column < ?`, `? < column`, `BETWEEN` and `IN`. Each of `placeholders` has a byte range and its parameter.
    pub(crate) fn find(
        text: &str,
        tokens: &[(SqlToken, Range<usize>)],
        placeholders: &[(Range<usize>, usize)],
    ) -> Self {
        if placeholders.is_empty() {
            return Self::default();
        }

        let reader = TokenReader::new(text, tokens);
        let mut operands: Vec<Option<Operand>> = Vec::with_capacity(placeholders.len());
        // The token at which the next item of the current `IN` list would be.
        let mut next_item = None;
        for (span, _) in placeholders {
            let index = tokens.partition_point(|(_, token)| token.start < span.start);
            // The later items of a list share the column of the first.
            let continues_list = next_item == Some(index);
            let operand = match operands.last() {
                Some(last) if continues_list => last.clone(),
                _ => reader.operand_before(index).or_else(|| reader.operand_after(index)),
            };
            operands.push(operand);

            let starts_list = reader.word_before(index, 2) == "in" && reader.word_before(index, 1) == "(";
            if (starts_list || continues_list) && reader.word(index + 1) == "," {
                next_item = Some(index + 2);
            }
        }
        Self { tables: reader.tables(), operands }
    }
}

/// Looks at the tokens around a position.
struct TokenReader<'a> {
    text: &'a str,
    tokens: &'a [(SqlToken, Range<usize>)],
    /// The text of each token, in lower case.
    words: Vec<String>,
    /// The names after `AS`, which hide the columns of the same name.
    aliases: HashSet<String>,
}

impl<'a> TokenReader<'a> {
    fn new(text: &'a str, tokens: &'a [(SqlToken, Range<usize>)]) -> Self {
        let words: Vec<_> = tokens.iter().map(|(_, span)| text[span.clone()].to_lowercase()).collect();
        // `t.at AS at` is still the column.
        let renames = words.windows(3).filter(|three| three[1] == "as" && three[0] != three[2]);
        let aliases = renames.map(|three| unquote(&three[2])).collect();
        Self { text, tokens, words, aliases }
    }

    fn word(&self, index: usize) -> &str {
        self.words.get(index).map_or("", String::as_str)
    }

    fn word_before(&self, index: usize, distance: usize) -> &str {
        self.word(index.wrapping_sub(distance))
    }

    /// Returns the name at `index` as it is written, without its quotes.
    fn name(&self, index: usize) -> Option<String> {
        let (token, span) = self.tokens.get(index)?;
        let written = &self.text[span.clone()];
        if *token == SqlToken::Word || written.starts_with('`') { Some(unquote(written)) } else { None }
    }

    /// Returns the column whose name ends at `index`, if it is a whole operand.
    fn column(&self, index: usize) -> Option<String> {
        let name = self.name(index)?.to_lowercase();
        let mut first = index;
        while self.word_before(first, 1) == "." && first >= 2 {
            first -= 2;
        }

        let is_whole = !NAME_PREFIXES.contains(&self.word_before(first, 1)) && self.word(index + 1) != "(";
        if is_whole && !self.aliases.contains(&name) { Some(name) } else { None }
    }

    /// Returns the column before the keyword at `index`, which `NOT` may precede.
    fn column_before_keyword(&self, index: usize) -> Option<String> {
        let distance = if self.word_before(index, 1) == "not" { 2 } else { 1 };
        self.column(index.checked_sub(distance)?)
    }

    fn operand_before(&self, index: usize) -> Option<Operand> {
        let before = |distance| self.word_before(index, distance);
        match (before(1), before(2), before(3)) {
            ("(", "cast", _) if self.word(index + 2) == "datetime" => Some(Operand::DateTimeCast),
            ("in", ..) => self.column_before_keyword(index - 1).map(Operand::Equality),
            ("(", "in", _) => self.column_before_keyword(index - 2).map(Operand::Equality),
            ("between", ..) => self.column_before_keyword(index - 1).map(Operand::Order),
            ("and", _, "between") => self.column_before_keyword(index - 3).map(Operand::Order),
            _ => {
                let length = (1..).take_while(|distance| is_comparison_symbol(before(*distance))).count();
                let column = self.column(index.checked_sub(length + 1)?)?;
                operand(&self.words[index - length..index].concat(), column)
            }
        }
    }

    fn operand_after(&self, index: usize) -> Option<Operand> {
        if NAME_PREFIXES.contains(&self.word_before(index, 1)) {
            return None;
        }

        let is_operator = |word: &str| is_comparison_symbol(word) || word == "between";
        let length = (1..).take_while(|distance| is_operator(self.word(index + distance))).count();
        let mut last = index + length + 1;
        while self.word(last + 1) == "." {
            last += 2;
        }
        if NAME_PREFIXES.contains(&self.word(last + 1)) {
            return None;
        }

        let column = self.column(last)?;
        operand(&self.words[index + 1..=index + length].concat(), column)
    }

    fn tables(&self) -> Vec<Vec<String>> {
        let mut tables = Vec::new();
        let mut in_list = false;
        let mut outer_lists = Vec::new();
        for (index, word) in self.words.iter().enumerate() {
            match word.as_str() {
                "(" => outer_lists.push(std::mem::replace(&mut in_list, false)),
                ")" => in_list = outer_lists.pop().unwrap_or_default(),
                "update" if matches!(self.word_before(index, 1), "key" | "for") => in_list = false,
                "from" | "join" | "update" => {
                    in_list = true;
                    tables.extend(self.table(index + 1));
                }
                "into" => tables.extend(self.table(index + 1)),
                "," if in_list => tables.extend(self.table(index + 1)),
                word if TABLE_LIST_ENDS.contains(&word) => in_list = false,
                _ => {}
            }
        }

        tables.sort();
        tables.dedup();
        tables
    }

    fn table(&self, index: usize) -> Option<Vec<String>> {
        let index = if self.word(index) == "ignore" { index + 1 } else { index };
        let mut path = vec![self.name(index)?];
        if self.word(index + 1) == "." {
            path.push(self.name(index + 2)?);
        }
        Some(path)
    }
}

/// The scanner makes a token of each character of an operator.
fn is_comparison_symbol(word: &str) -> bool {
    matches!(word, "<" | ">" | "=" | "!")
}

fn operand(operator: &str, column: String) -> Option<Operand> {
    match operator {
        "=" | "<>" | "!=" | "<=>" => Some(Operand::Equality(column)),
        "<" | "<=" | ">" | ">=" | "between" => Some(Operand::Order(column)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tokens::{Dialect, scan};

    /// Returns the tables of `sql`, and then the operand of each placeholder.
    fn summary(sql: &str) -> String {
        let spans = sql.match_indices('?').map(|(offset, _)| offset..offset + 1);
        let placeholders: Vec<_> = spans.zip(0_usize..).collect();
        let found = Comparisons::find(sql, &scan(sql, Dialect::MySql), &placeholders);

        let mut parts: Vec<_> = found.tables.iter().map(|path| path.join(".")).collect();
        parts.extend(found.operands.iter().map(|operand| match operand {
            Some(Operand::Equality(column)) => format!("={column}"),
            Some(Operand::Order(column)) => format!("<{column}"),
            Some(Operand::DateTimeCast) => "cast".into(),
            Some(Operand::Typed(name)) => name.clone(),
            None => "-".into(),
        }));
        parts.join(" ")
    }

    #[test]
    fn only_a_whole_column_is_an_operand() {
        for (sql, expected) in [
            ("SELECT ?, a FROM Log l WHERE l.At >= ? AND `b c` <> ? LIMIT ?", "Log - <at =b c -"),
            ("SELECT 1 FROM s.t, u JOIN v WHERE a NOT BETWEEN ? AND ? AND ? < u.b", "s.t u v <a <a <b"),
            ("DELETE FROM t WHERE a NOT IN (?, ?, ?) OR b IN ? OR IF(c = ?, ?, 0)", "t =a =a =a =b =c -"),
            ("SELECT 1 FROM t WHERE f(a) = ? AND 1 + t.a = ? AND ? = f(a) AND a << ?", "t - - - -"),
            ("SELECT max(a) AS a, t.b AS b FROM t HAVING a > ? AND b > ?", "t - <b"),
            ("SELECT CAST(? AS DATETIME(6)), CAST(? AS CHAR)", "cast -"),
            ("?", "-"),
        ] {
            assert_eq!(summary(sql), expected, "{sql}");
        }
    }
}
