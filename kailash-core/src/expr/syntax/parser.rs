//! The position of a parse in its tokens, with one token of lookahead.

use std::fmt::Display;

use super::{Lexer, Result, SourceKind, SyntaxError, Token};

/// The maximum number of nested statements, expressions and operands. It is the limit of the engine, which parses the
/// rewritten source.
const MAX_DEPTH: usize = 150;

pub(super) struct Parser<'s> {
    lexer: Lexer<'s>,
    next: Result<Token<'s>>,
    /// The line on which the latest taken token starts, and the offset of its end.
    line: usize,
    offset: usize,
    depth: usize,
}

impl<'s> Parser<'s> {
    pub(super) fn new(source: &'s str, kind: SourceKind) -> Self {
        let mut lexer = Lexer::new(source, kind);
        let next = lexer.next_token();
        Self { lexer, next, line: 1, offset: 0, depth: 0 }
    }

    pub(super) fn line(&self) -> usize {
        self.line
    }

    pub(super) fn peek(&self) -> Result<Token<'s>> {
        self.next.clone()
    }

    pub(super) fn is_at(&self, token: Token<'_>) -> Result<bool> {
        Ok(self.peek()? == token)
    }

    pub(super) fn take(&mut self) -> Result<Token<'s>> {
        let token = self.peek()?;
        if token != Token::End {
            self.line = self.lexer.token_line();
            self.offset = self.lexer.offset();
            self.next = self.lexer.next_token();
        }
        Ok(token)
    }

    /// Takes the next token if it is `token`.
    pub(super) fn accept(&mut self, token: Token<'_>) -> Result<bool> {
        let is_next = self.is_at(token)?;
        if is_next {
            self.take()?;
        }
        Ok(is_next)
    }

    pub(super) fn expect(&mut self, expected: Token<'_>) -> Result<()> {
        self.expect_as(expected, expected)
    }

    /// As [`Parser::expect`], with another `description` of the token in the error.
    pub(super) fn expect_as(&mut self, expected: Token<'_>, description: impl Display) -> Result<()> {
        let token = self.take()?;
        if token != expected {
            return Err(self.unexpected(token, description));
        }
        Ok(())
    }

    pub(super) fn name(&mut self) -> Result<&'s str> {
        match self.take()? {
            Token::Name(name) => Ok(name),
            other => Err(self.unexpected(other, "identifier")),
        }
    }

    /// Takes the name of a filter or a test, which may contain dots, and returns it with its first line.
    pub(super) fn dotted_name(&mut self) -> Result<(&'s str, usize)> {
        let first = self.name()?;
        let start = self.offset - first.len();
        let line = self.line;

        while self.accept(Token::Symbol("."))? {
            self.name()?;
        }
        Ok((&self.lexer.source()[start..self.offset], line))
    }

    /// Passes the comma before the next item of a list, or else its closing `bracket`. Returns whether an item follows.
    pub(super) fn has_item(&mut self, bracket: &'static str, is_first: bool) -> Result<bool> {
        if !is_first && !self.is_at(Token::Symbol(bracket))? {
            self.expect(Token::Symbol(","))?;
        }
        Ok(!self.accept(Token::Symbol(bracket))?)
    }

    /// Calls `parse` one level deeper.
    pub(super) fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == MAX_DEPTH {
            return Err(self.error("template exceeds maximum recursion limits"));
        }

        self.depth += 1;
        let result = parse(self);
        self.depth -= 1;
        result
    }

    pub(super) fn unexpected(&self, token: Token<'_>, expected: impl Display) -> SyntaxError {
        self.error(format!("unexpected {token}, expected {expected}"))
    }

    pub(super) fn error(&self, message: impl Into<String>) -> SyntaxError {
        SyntaxError { message: message.into(), line: Some(self.line) }
    }
}
