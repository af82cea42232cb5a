//! Validates a query against its parameters, and renders its placeholders for a database.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    ops::Range,
};

use kailash_core::{Error, Result, Text, Value};

use crate::{
    assignments::Assignments,
    comparisons::Comparisons,
    list_parameter::{ListTest, plain_list},
    session,
    tokens::{Dialect, SqlToken, has_conditional_start, scan},
    verbs::{changes_rows, check_single, is_write_verb, words},
};

/// One statement and the values of its placeholders.
#[derive(Clone, Debug)]
pub(crate) struct SqlStatement {
    /// The original text.
    text: Text,
    /// The placeholders in order, each with its byte range and the index of its parameter.
    placeholders: Vec<(Range<usize>, usize)>,
    /// The replacements for `IN (?)` with a list, by the index of the placeholder.
    lists: BTreeMap<usize, ListTest>,
    /// The columns that it sets to a parameter.
    pub(crate) assignments: Assignments,
    /// The columns that it compares with a parameter. Only MySQL needs them.
    pub(crate) comparisons: Comparisons,
    /// Its first word, in lower case.
    pub(crate) first_word: String,
    /// The parameter values.
    pub(crate) values: Vec<Value>,
    /// Whether its main verb changes rows, so that it reports a count of changed rows.
    pub(crate) changes_rows: bool,
    /// Whether any part of it inserts, updates or deletes rows.
    pub(crate) may_change: bool,
    /// Whether it may change its session.
    pub(crate) changes_session: bool,
    /// Whether it was generated for a batch of rows, and is unlikely to run again.
    pub(crate) is_bulk: bool,
    /// Whether the program has written it. Its values then decide the types of its parameters, and its columns are known.
    pub(crate) is_internal: bool,
    /// Whether it is only prepared. Its result is then a row with the name and the type of each of its columns.
    pub(crate) is_described: bool,
}

impl SqlStatement {
    /// Parses `text` with `parameters`: a list for `?` and `$1`, a map for `:name`, or null.
    ///
    /// # Errors
    /// Kind `Invalid`: `sql.parameters` if placeholders and parameters do not match, `sql.statements` for more than one
    /// statement, `sql.transaction`, `sql.empty`, and `sql.statement` if its first word depends on the server.
    pub(crate) fn new(text: Text, parameters: Value, dialect: Dialect) -> Result<Self> {
        // The first word decides whether a statement may run, and whether its connection is used again.
        if dialect == Dialect::MySql && has_conditional_start(&text) {
            return Err(Error::invalid(
                "sql.statement",
                "the query begins with a comment that only some servers run",
            )
            .at("query")
            .with_hint("remove the comment, or write its content without `/*!` and `*/`"));
        }

        let tokens = scan(&text, dialect);
        check_single(&text, &tokens)?;
        let changes_rows = changes_rows(&text, &tokens);
        let may_change = changes_rows || words(&text, &tokens).any(is_write_verb);
        let changes_session = session::may_change(&text, &tokens, dialect);
        let (placeholders, mut values) = match parameters {
            Value::Map(map) => bind_named(&text, &tokens, &map, dialect)?,
            Value::Null => (bind_positional(&tokens, 0, dialect)?, Vec::new()),
            Value::List(list) => (bind_positional(&tokens, list.len(), dialect)?, list.to_vec()),
            other => {
                return Err(parameter_error(format!(
                    "parameters must be a list or a map, not {}",
                    other.kind()
                )));
            }
        };
        if values.len() > dialect.max_parameters() {
            let message =
                format!("{} parameters exceed the limit of {}", values.len(), dialect.max_parameters());
            return Err(parameter_error(message)
                .with_fixed_limit("pass a list for `IN (?)`, or write rows with SQLBulkUpsert"));
        }
        let mut lists = BTreeMap::new();
        let mut list_parameters = BTreeSet::new();
        for (index, (span, parameter)) in placeholders.iter().enumerate() {
            if matches!(values[*parameter], Value::List(_) | Value::Array(_))
                && let Some(test) = ListTest::find(&text, &tokens, span.start, dialect)
            {
                lists.insert(index, test);
                list_parameters.insert(*parameter);
            }
        }
        for index in list_parameters {
            values[index] =
                plain_list(&values[index]).map_err(|error| error.at(format!("parameter {}", index + 1)))?;
        }
        let assignments = if changes_rows {
            Assignments::find(&text, &tokens, &placeholders)
        } else {
            Assignments::default()
        };
        let comparisons = if dialect == Dialect::MySql {
            Comparisons::find(&text, &tokens, &placeholders)
        } else {
            Comparisons::default()
        };
        let first_word = words(&text, &tokens).next().unwrap_or_default().to_ascii_lowercase();

        Ok(Self {
            text,
            placeholders,
            lists,
            assignments,
            comparisons,
            first_word,
            values,
            changes_rows,
            may_change,
            changes_session,
            is_bulk: false,
            is_internal: false,
            is_described: false,
        })
    }

    /// Creates a generated bulk statement. `text` already has the placeholders of its database.
    pub(crate) fn bulk(text: Text, values: Vec<Value>) -> Self {
        Self {
            text,
            placeholders: Vec::new(),
            lists: BTreeMap::new(),
            assignments: Assignments::default(),
            comparisons: Comparisons::default(),
            first_word: String::new(),
            values,
            changes_rows: true,
            may_change: true,
            changes_session: false,
            is_bulk: true,
            is_internal: false,
            is_described: false,
        }
    }

    /// Creates a statement of the program, with a value for each `?`. It must leave its session unchanged.
    pub(crate) fn internal(text: Text, values: Vec<Value>, dialect: Dialect) -> Result<Self> {
        let placeholders = match dialect {
            // Binding numbered placeholders takes quadratic time.
            Dialect::Sqlite => Vec::new(),
            Dialect::Postgres | Dialect::MySql => {
                bind_positional(&scan(&text, dialect), values.len(), dialect)?
            }
        };
        Ok(Self { placeholders, is_bulk: false, is_internal: true, ..Self::bulk(text, values) })
    }

    /// Returns a copy that binds other values to some placeholders. Other uses of their parameters keep the value.
    pub(crate) fn with_values(&self, by_placeholder: Vec<(usize, Value)>) -> Self {
        let mut copy = self.clone();
        for (index, value) in by_placeholder {
            copy.placeholders[index].1 = copy.values.len();
            copy.values.push(value);
        }
        copy
    }

    /// Returns the index of the parameter of each placeholder, and whether that is the list of an `IN`.
    pub(crate) fn parameter_uses(&self) -> impl Iterator<Item = (usize, bool)> {
        let placeholders = self.placeholders.iter().enumerate();
        placeholders.map(|(index, (_, parameter))| (*parameter, self.lists.contains_key(&index)))
    }

    /// Renders the text, calling `write` for every placeholder in order.
    pub(crate) fn render(&self, mut write: impl FnMut(usize, &mut String)) -> RenderedSql {
        let mut rendered =
            RenderedSql { sql: String::with_capacity(self.text.len() + 16), marks: Vec::new() };
        let mut from = 0;
        for (index, (span, parameter)) in self.placeholders.iter().enumerate() {
            let list = self.lists.get(&index);
            let span = list.map_or(span, |list| &list.span);
            rendered.push(&self.text, from..span.start);
            rendered.sql.extend(list.map(|list| list.before));
            write(*parameter, &mut rendered.sql);
            rendered.sql.extend(list.map(|list| list.after));
            from = span.end;
        }
        rendered.push(&self.text, from..self.text.len());
        rendered
    }

    /// Returns the line and column of byte `offset` in the original text.
    pub(crate) fn location(&self, offset: usize) -> String {
        let before = self.text.get(..offset).unwrap_or(&self.text);
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        format!("query line {line} column {column}")
    }

    /// Returns the location of `part`, if it occurs exactly once.
    pub(crate) fn locate(&self, part: &str) -> Option<String> {
        let mut matches = self.text.match_indices(part);
        match (matches.next(), matches.next()) {
            (Some((offset, _)), None) => Some(self.location(offset)),
            _ => None,
        }
    }
}

/// The SQL for a database, with a mapping back to the original text.
pub(crate) struct RenderedSql {
    /// The text for the database.
    pub(crate) sql: String,
    /// The start of each copied part, in `sql` and in the original text.
    marks: Vec<(usize, usize)>,
}

impl RenderedSql {
    fn push(&mut self, text: &str, part: Range<usize>) {
        self.marks.push((self.sql.len(), part.start));
        self.sql.push_str(&text[part]);
    }

    /// Maps the 1-based character `position` in the rendered SQL to a byte offset in the original text.
    pub(crate) fn original_offset(&self, position: usize) -> usize {
        let mut chars = self.sql.char_indices();
        let byte = chars.nth(position.saturating_sub(1)).map_or(self.sql.len(), |(byte, _)| byte);
        let mark = self.marks.partition_point(|(start, _)| *start <= byte).saturating_sub(1);
        let next = self.marks.get(mark + 1).map_or(usize::MAX, |(_, offset)| *offset);
        self.marks.get(mark).map_or(0, |(start, offset)| (offset + byte - start).min(next))
    }
}

fn parameter_error(message: impl Into<String>) -> Error {
    Error::invalid("sql.parameters", message).at("parameters")
}

type Placeholders = Vec<(Range<usize>, usize)>;

fn bind_positional(
    tokens: &[(SqlToken, Range<usize>)],
    supplied: usize,
    dialect: Dialect,
) -> Result<Placeholders> {
    let numbered: Placeholders = tokens
        .iter()
        .filter_map(|(token, span)| match token {
            SqlToken::Numbered(number) => Some((span.clone(), number.wrapping_sub(1))),
            _ => None,
        })
        .collect();
    let questions =
        tokens.iter().filter(|(token, _)| *token == SqlToken::Question).map(|(_, span)| span.clone());
    let questions: Placeholders = questions.enumerate().map(|(index, span)| (span, index)).collect();
    if dialect != Dialect::Postgres {
        if !numbered.is_empty() && !questions.is_empty() {
            return Err(parameter_error("`?` and numbered placeholders cannot be mixed in one query"));
        }
        if tokens.iter().any(|(token, _)| *token == SqlToken::Named) {
            return Err(parameter_error("placeholders like `:name` require a map of parameters"));
        }
    }
    // In PostgreSQL `?` is also a JSONB operator. It stays one if the query uses `$1` or has no parameters.
    let placeholders = match dialect {
        _ if !numbered.is_empty() => numbered,
        Dialect::Postgres if supplied == 0 => Vec::new(),
        _ => questions,
    };
    let expected = placeholders.iter().map(|(_, index)| index.wrapping_add(1)).max().unwrap_or(0);
    if placeholders.iter().any(|(_, index)| *index == usize::MAX) {
        return Err(parameter_error("placeholder numbers start at 1"));
    }
    if expected != supplied {
        return Err(parameter_error(format!(
            "the query expects {expected} parameters, but received {supplied}"
        ))
        .with_hint("pass one parameter for each `?`, or for each number from `$1` to the highest"));
    }
    Ok(placeholders)
}

fn bind_named(
    text: &str,
    tokens: &[(SqlToken, Range<usize>)],
    parameters: &kailash_core::Map,
    dialect: Dialect,
) -> Result<(Placeholders, Vec<Value>)> {
    // In PostgreSQL `?` stays an operator.
    let mixes = |token: &SqlToken| match token {
        SqlToken::Numbered(_) => true,
        SqlToken::Question => dialect != Dialect::Postgres,
        _ => false,
    };
    if tokens.iter().any(|(token, _)| mixes(token)) {
        return Err(parameter_error(
            "the parameters are a map, but the query has placeholders like `?` or `$1`",
        )
        .with_hint("write every placeholder as `:name`, or pass the parameters as a list"));
    }
    let mut placeholders = Vec::new();
    let mut names = Vec::<&str>::new();
    let mut values = Vec::new();
    for (_, span) in tokens.iter().filter(|(token, _)| *token == SqlToken::Named) {
        let name = &text[span.start + 1..span.end];
        let index = match names.iter().position(|seen| *seen == name) {
            Some(index) => index,
            None => {
                let value = parameters
                    .get(name)
                    .or_else(|| parameters.get(&text[span.clone()]))
                    .ok_or_else(|| parameter_error(format!("there is no parameter for `:{name}`")))?;
                names.push(name);
                values.push(value.clone());
                names.len() - 1
            }
        };
        placeholders.push((span.clone(), index));
    }
    // An item may only trigger the query. But SQLite would read the placeholders of other drivers as null.
    if placeholders.is_empty() && !parameters.is_empty() && text.contains(['$', '@']) {
        return Err(parameter_error(
            "the parameters are a map, but the query has no placeholder like `:name`",
        ));
    }
    Ok((placeholders, values))
}

/// Writes `$n` for parameter `index`.
pub(crate) fn write_dollar(index: usize, sql: &mut String) {
    write(sql, format_args!("${}", index + 1));
}

/// Writes `?n` for parameter `index`.
pub(crate) fn write_question(index: usize, sql: &mut String) {
    write(sql, format_args!("?{}", index + 1));
}

/// Appends formatted text to `sql`, which cannot fail.
pub(crate) fn write(sql: &mut String, arguments: std::fmt::Arguments<'_>) {
    let written = sql.write_fmt(arguments);
    debug_assert!(written.is_ok(), "writing to a string cannot fail");
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn render_sql(sql: &str, parameters: Value, dialect: Dialect) -> Result<String> {
        let statement = SqlStatement::new(sql.into(), parameters, dialect)?;
        Ok(match dialect {
            Dialect::Sqlite => statement.render(write_question).sql,
            Dialect::Postgres => statement.render(write_dollar).sql,
            Dialect::MySql => statement.render(|_, sql| sql.push('?')).sql,
        })
    }

    #[test]
    fn placeholders_are_rendered_for_each_dialect() {
        let both = |sql: &str, parameters: Value| {
            (
                render_sql(sql, parameters.clone(), Dialect::Sqlite).unwrap(),
                render_sql(sql, parameters, Dialect::Postgres).unwrap(),
            )
        };
        let (sqlite, postgres) = both("select ?, '?', ?", value!([1, 2]));
        assert_eq!((sqlite.as_str(), postgres.as_str()), ("select ?1, '?', ?2", "select $1, '?', $2"));
        let (sqlite, postgres) = both("select $2, $1", value!([1, 2]));
        assert_eq!((sqlite.as_str(), postgres.as_str()), ("select ?2, ?1", "select $2, $1"));
        let (sqlite, postgres) = both("select :a, ':b', :c, :a", value!({"c": 1, "a": 2, "more": 3}));
        assert_eq!(
            (sqlite.as_str(), postgres.as_str()),
            ("select ?1, ':b', ?2, ?1", "select $1, ':b', $2, $1")
        );
    }

    #[test]
    fn operators_with_a_question_mark_stay_in_postgres() {
        assert_eq!(render_sql("select d ? 'a'", Value::Null, Dialect::Postgres).unwrap(), "select d ? 'a'");
        assert_eq!(render_sql("select d ? $1", value!([1]), Dialect::Postgres).unwrap(), "select d ? $1");
    }

    #[test]
    fn mismatched_parameters_are_rejected() {
        for (sql, parameters) in [
            ("select ?", value!([])),
            ("select ?", value!([1, 2])),
            ("select $3", value!([1, 2])),
            ("select $0", value!([])),
            ("select :a", value!({"b": 1})),
            ("select @b", value!({"b": 1})),
            ("select 1", value!([1])),
            ("select ?", value!("text")),
            ("select :a, $1", value!({"a": 1})),
            ("select :a, $0", value!({"a": 1})),
            ("select $0", value!({})),
            ("select $0", Value::Null),
            ("select $0, $1", value!([1])),
        ] {
            for dialect in [Dialect::Sqlite, Dialect::Postgres, Dialect::MySql] {
                if sql == "select ?" && parameters == value!([]) && dialect == Dialect::Postgres {
                    continue; // The server reports this case.
                }
                let error = render_sql(sql, parameters.clone(), dialect).unwrap_err();
                assert_eq!(error.code(), "sql.parameters", "{sql} {parameters:?}");
            }
        }
        assert!(render_sql("select :a", value!([1]), Dialect::Sqlite).is_err());
        assert!(render_sql("select ?, $1", value!([1]), Dialect::Sqlite).is_err());
        for sql in ["select :a, ?", "select ?", "select :a, ?1"] {
            let error = render_sql(sql, value!({"a": 1}), Dialect::Sqlite).unwrap_err();
            assert_eq!(error.code(), "sql.parameters", "{sql}");
        }
        let operator = render_sql("select d ? :a", value!({"a": 1}), Dialect::Postgres);
        assert_eq!(operator.unwrap(), "select d ? $1");
    }

    #[test]
    fn one_query_is_one_statement_outside_of_transactions() {
        let code =
            |sql| render_sql(sql, Value::Null, Dialect::Sqlite).err().map(|error| error.code().to_owned());
        assert_eq!(code("select 1; -- done\n ;"), None);
        assert_eq!(code("select 1; drop table t").as_deref(), Some("sql.statements"));
        assert_eq!(code("select begin from t; drop table t").as_deref(), Some("sql.statements"));
        assert_eq!(code(" /* */ ").as_deref(), Some("sql.empty"));
        assert_eq!(code("/* */ Begin immediate").as_deref(), Some("sql.transaction"));
        let trigger = "create trigger a after insert on t begin \
                       select case 1 when 1 then 2 end; delete from t; end";
        assert_eq!(code(trigger), None);
        assert_eq!(code(&format!("{trigger}; drop table t")).as_deref(), Some("sql.statements"));
    }

    #[test]
    fn blocks_of_a_mysql_procedure_are_one_statement() {
        let procedure = "create procedure p() begin if a then select if(b, 1, 2); end if; \
                         case c when 1 then select 3; end case; while d do select 4; end while; end";
        assert!(render_sql(procedure, Value::Null, Dialect::MySql).is_ok());

        let error =
            render_sql(&format!("{procedure}; drop table t"), Value::Null, Dialect::MySql).unwrap_err();
        assert_eq!(error.code(), "sql.statements");
    }

    #[test]
    fn positions_refer_to_the_original_text() {
        let text = "select :long_name,\n  'é', :b frm t";
        let statement =
            SqlStatement::new(text.into(), value!({"long_name": 1, "b": 2}), Dialect::Postgres).unwrap();
        let rendered = statement.render(write_dollar);
        let position = rendered.sql.chars().position(|c| c == 'f').unwrap() + 1;
        assert_eq!(statement.location(rendered.original_offset(position)), "query line 2 column 11");
        assert_eq!(statement.locate("frm"), Some("query line 2 column 11".into()));
        assert_eq!(statement.locate("e"), None, "the text occurs more than once");
        assert_eq!(statement.location(rendered.original_offset(9)), "query line 1 column 9");
    }

    #[test]
    fn main_verb_is_found_after_common_table_expressions() {
        let changes =
            |sql: &str| SqlStatement::new(sql.into(), Value::Null, Dialect::Postgres).unwrap().changes_rows;
        assert!(changes("with a as (select 1) insert into t select * from a"));
        assert!(!changes("with a as (delete from t returning *) select * from a"));
        assert!(changes("delete from t") && !changes("create table update_log (a int)"));
        let may =
            |sql: &str| SqlStatement::new(sql.into(), Value::Null, Dialect::Postgres).unwrap().may_change;
        assert!(may("with a as (delete from t returning *) select * from a") && !may("select 'delete'"));
    }
}
