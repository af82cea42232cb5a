//! A minimal GraphQL parser that finds the type and name of each operation (GraphQL, October 2021, 2.3).

use kailash_core::{Error, Result};

/// The type of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OperationType {
    /// Reads data.
    Query,
    /// Changes data.
    Mutation,
    /// Subscribes to events, which needs more than one response.
    Subscription,
}

/// One operation of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GraphQlOperation<'d> {
    pub(super) kind: OperationType,
    /// `None` for an anonymous operation.
    pub(super) name: Option<&'d str>,
}

/// Parses the operations of a document.
///
/// # Errors
/// Kind `Invalid`, code `graphql.query`, for a document without an operation, or with unclosed brackets or strings.
pub(super) fn parse_operations(text: &str) -> Result<Vec<GraphQlOperation<'_>>> {
    let mut lexer = GraphQlLexer(text);
    let mut operations = Vec::new();
    let mut depth = 0_u32;
    // Whether a definition has started, and whether the next token can be its name.
    let mut in_definition = false;
    let mut expects_name = false;
    while let Some(token) = lexer.next()? {
        let may_be_name = std::mem::take(&mut expects_name);
        match token {
            GraphQlToken::Name(word) if depth == 0 && !in_definition => {
                in_definition = true;
                let kind = match word {
                    "query" => OperationType::Query,
                    "mutation" => OperationType::Mutation,
                    "subscription" => OperationType::Subscription,
                    "fragment" => continue,
                    other => {
                        return Err(syntax_error(format!(
                            "`{other}` does not start an operation or a fragment"
                        )));
                    }
                };
                operations.push(GraphQlOperation { kind, name: None });
                expects_name = true;
            }
            GraphQlToken::Name(word) if may_be_name => {
                if let Some(operation) = operations.last_mut() {
                    operation.name = Some(word);
                }
            }
            GraphQlToken::Punctuator('{') if depth == 0 && !in_definition => {
                in_definition = true;
                depth = 1;
                operations.push(GraphQlOperation { kind: OperationType::Query, name: None });
            }
            GraphQlToken::Punctuator('{' | '(' | '[') => depth += 1,
            GraphQlToken::Punctuator(c @ ('}' | ')' | ']')) => {
                depth = depth.checked_sub(1).ok_or_else(|| syntax_error(format!("unmatched `{c}`")))?;
                in_definition = depth > 0 || c != '}';
            }
            GraphQlToken::Punctuator(c) if !in_definition => {
                return Err(syntax_error(format!("`{c}` does not start an operation")));
            }
            GraphQlToken::Name(_) | GraphQlToken::Punctuator(_) | GraphQlToken::StringLiteral => {}
        }
    }
    if in_definition || depth > 0 {
        return Err(syntax_error("the query ends in the middle of an operation".to_owned()));
    }
    if operations.is_empty() {
        return Err(syntax_error("the query has no operation".to_owned()));
    }
    Ok(operations)
}

/// Selects the operation called `name`, or the only operation.
///
/// # Errors
/// Kind `Invalid`, code `graphql.operation`.
pub(super) fn select_operation<'d>(
    operations: &[GraphQlOperation<'d>],
    name: Option<&str>,
) -> Result<GraphQlOperation<'d>> {
    let invalid = |message: String| Err(Error::invalid("graphql.operation", message).at("operation_name"));
    match (name, operations) {
        (None, [only]) => Ok(*only),
        (None, _) => invalid("the query has several operations, and `operation_name` is not set".to_owned()),
        (Some(name), _) => match operations.iter().find(|operation| operation.name == Some(name)) {
            Some(operation) => Ok(*operation),
            None => invalid(format!("the query has no operation `{name}`")),
        },
    }
}

fn syntax_error(message: String) -> Error {
    Error::invalid("graphql.query", message).at("query")
}

#[derive(Debug)]
enum GraphQlToken<'d> {
    Name(&'d str),
    StringLiteral,
    Punctuator(char),
}

/// A lexer over the remaining input.
struct GraphQlLexer<'d>(&'d str);

impl<'d> GraphQlLexer<'d> {
    fn next(&mut self) -> Result<Option<GraphQlToken<'d>>> {
        loop {
            self.0 = self.0.trim_start_matches(|c: char| c.is_whitespace() || matches!(c, ',' | '\u{feff}'));
            match self.0.strip_prefix('#') {
                Some(comment) => self.0 = comment.find(['\n', '\r']).map_or("", |end| &comment[end..]),
                None => break,
            }
        }
        let Some(first) = self.0.chars().next() else { return Ok(None) };
        if first == '"' {
            self.skip_string()?;
            return Ok(Some(GraphQlToken::StringLiteral));
        }
        let is_name_char = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let length = if is_name_char(first) {
            self.0.find(|c| !is_name_char(c)).unwrap_or(self.0.len())
        } else {
            first.len_utf8()
        };
        let (token, rest) = self.0.split_at(length);
        self.0 = rest;
        Ok(Some(if is_name_char(first) {
            GraphQlToken::Name(token)
        } else {
            GraphQlToken::Punctuator(first)
        }))
    }

    fn skip_string(&mut self) -> Result<()> {
        let unterminated = || syntax_error("unterminated string".to_owned());
        if let Some(mut block) = self.0.strip_prefix("\"\"\"") {
            loop {
                let end = block.find("\"\"\"").ok_or_else(unterminated)?;
                let is_escaped = block[..end].ends_with('\\');
                block = &block[end + 3..];
                if !is_escaped {
                    self.0 = block;
                    return Ok(());
                }
            }
        }
        let mut chars = self.0.char_indices().skip(1);
        while let Some((index, c)) = chars.next() {
            match c {
                '"' => {
                    self.0 = &self.0[index + 1..];
                    return Ok(());
                }
                '\\' => drop(chars.next()),
                '\n' | '\r' => break,
                _ => {}
            }
        }
        Err(unterminated())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Vec<(OperationType, Option<&str>)> {
        parse_operations(text)
            .unwrap()
            .into_iter()
            .map(|operation| (operation.kind, operation.name))
            .collect()
    }

    #[test]
    fn operation_types_and_names_are_parsed() {
        assert_eq!(parse("{ a }"), [(OperationType::Query, None)]);
        assert_eq!(parse("query { mutation }"), [(OperationType::Query, None)]);
        assert_eq!(
            parse("mutation M($a: In = {x: [1, \"}\"]}) @d(if: {y: 1}) { a(b: $a) { c } }"),
            [(OperationType::Mutation, Some("M"))]
        );
        assert_eq!(parse("subscription @d { a }"), [(OperationType::Subscription, None)]);
        let many = "# mutation { a }\nfragment F on T { b } query Q @mutation { ...F } fragment G on mutation { c } mutation N { d }";
        assert_eq!(parse(many), [(OperationType::Query, Some("Q")), (OperationType::Mutation, Some("N"))]);
    }

    #[test]
    fn strings_and_comments_are_skipped() {
        assert_eq!(
            parse("query A { a(b: \"} mutation M { \\\" \") } # mutation"),
            [(OperationType::Query, Some("A"))]
        );
        assert_eq!(parse("{ a(b: \"\"\"} \" \\\"\"\" mutation M {\"\"\") }"), [(OperationType::Query, None)]);
        assert_eq!(parse("\u{feff},{ a # }\n }"), [(OperationType::Query, None)]);
        assert_eq!(parse("# x\r\nmutation\n#y\nM{a}"), [(OperationType::Mutation, Some("M"))]);
    }

    #[test]
    fn invalid_document_is_rejected() {
        for text in [
            "",
            "  # only\n",
            "fragment F on T { a }",
            "type T { a: Int }",
            "{ a",
            "query Q",
            "{ a } }",
            "(a)",
            "{ a(b: \"x) }",
            "{ a(b: \"\"\"x) }",
            "\"x\" @",
            "query { a } )",
        ] {
            assert_eq!(parse_operations(text).unwrap_err().code(), "graphql.query", "{text}");
        }
    }

    #[test]
    fn operation_is_selected_by_name() {
        let several = parse_operations("query A { a } mutation B { b }").unwrap();
        assert_eq!(select_operation(&several, Some("B")).unwrap().kind, OperationType::Mutation);
        for name in [None, Some("C")] {
            assert_eq!(select_operation(&several, name).unwrap_err().code(), "graphql.operation");
        }
        assert_eq!(select_operation(&several[..1], None).unwrap().name, Some("A"));
    }

    proptest::proptest! {
        #[test]
        fn parser_never_hangs_or_panics(text in "[{}()\\[\\]\"\\\\#@$ a\nquerymtaionf,é]{0,40}") {
            drop(parse_operations(&text));
        }
    }
}
