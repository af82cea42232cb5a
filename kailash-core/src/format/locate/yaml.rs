//! A YAML tokenizer built on the events of the parser.

use std::borrow::Cow;

use serde_saphyr::granit_parser::{Event, Parser};

use super::{
    Position,
    walk::{TokenCursor, TokenKind},
};

/// A token with its scalar text and its position.
pub(super) type LocatedToken<'t> = (TokenKind, Cow<'t, str>, Position);

/// Returns the tokens of `text`, as far as it can be parsed. An alias counts as a scalar.
pub(super) fn tokens(text: &str) -> Vec<LocatedToken<'_>> {
    let located = |event| {
        let (event, span) = event;
        let token = match event {
            Event::MappingStart(..) => (TokenKind::Map, "".into()),
            Event::SequenceStart(..) => (TokenKind::List, "".into()),
            Event::MappingEnd | Event::SequenceEnd => (TokenKind::End, "".into()),
            Event::Scalar(text, ..) => (TokenKind::Scalar, text),
            Event::Alias(_) | Event::UnresolvedAlias(_) => (TokenKind::Scalar, "".into()),
            _ => return None,
        };
        let span: serde_saphyr::granit_parser::Span = span;
        let position = Position { line: span.start.line(), column: span.start.col() + 1 };
        Some((token.0, token.1, position))
    };
    Parser::new_from_str(text).map_while(Result::ok).filter_map(located).collect()
}

/// A cursor over YAML tokens.
#[derive(Clone)]
pub(super) struct YamlCursor<'t> {
    tokens: &'t [LocatedToken<'t>],
    scalar: &'t str,
}

impl<'t> YamlCursor<'t> {
    /// Creates a cursor at the start of `tokens`.
    pub(super) fn new(tokens: &'t [LocatedToken<'t>]) -> Self {
        Self { tokens, scalar: "" }
    }
}

impl TokenCursor for YamlCursor<'_> {
    type Location = Position;

    fn next(&mut self) -> Option<(TokenKind, Position)> {
        let ((token, text, position), rest) = self.tokens.split_first()?;
        self.tokens = rest;
        self.scalar = text;
        Some((*token, *position))
    }

    fn key(&self) -> Cow<'_, str> {
        self.scalar.into()
    }
}
