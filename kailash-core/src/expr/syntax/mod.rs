//! Parses expressions and templates into a syntax tree.
//!
//! ```text
//! source ──lexer──> tokens ──expressions, statements──> tree
//! ```
//! The grammar and the messages are those of minijinja, whose own tree may change in any release. `tests` compares the two
//! parsers. The engine sees only what `rewrite` prints, so syntax that a later minijinja adds stays closed.

mod expressions;
mod lexer;
mod literals;
mod parser;
mod statements;
#[cfg(test)]
pub(super) mod tests;
mod token;
pub(super) mod tree;

pub(super) use self::{
    lexer::{Lexer, SourceKind},
    token::Token,
};
use self::{
    parser::Parser,
    tree::{Expr, Stmt},
};

/// The reason why a source is no expression or no template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SyntaxError {
    pub(super) message: String,
    pub(super) line: Option<usize>,
}

impl From<minijinja::Error> for SyntaxError {
    fn from(error: minijinja::Error) -> Self {
        let message = match error.detail() {
            Some(detail) => detail.to_owned(),
            None => error.kind().to_string(),
        };
        Self { message, line: error.line() }
    }
}

type Result<T> = std::result::Result<T, SyntaxError>;

/// Parses an expression. Chains such as `- - - a` recurse, so `nesting::check` must have accepted the source.
pub(super) fn parse_expression(source: &str) -> Result<Expr<'_>> {
    let mut parser = Parser::new(source, SourceKind::Expression);
    let expression = parser.expression()?;

    if parser.take()? != Token::End {
        return Err(parser.error("unexpected input after expression"));
    }
    Ok(expression)
}

/// Parses a template, under the same condition as [`parse_expression`].
pub(super) fn parse_template(source: &str) -> Result<Vec<Stmt<'_>>> {
    statements::template(&mut Parser::new(source, SourceKind::Template))
}
