//! A JSON tokenizer that tolerates syntax errors between tokens.

use std::borrow::Cow;

use super::{
    Position,
    walk::{TokenCursor, TokenKind},
};

/// A cursor over a JSON text.
#[derive(Clone)]
pub(super) struct JsonCursor<'t> {
    text: &'t str,
    offset: usize,
    scalar: &'t str,
}

impl<'t> JsonCursor<'t> {
    /// Creates a cursor at the start of `text`.
    pub(super) fn new(text: &'t str) -> Self {
        Self { text, offset: 0, scalar: "" }
    }

    /// Returns the length of the scalar at the start of `bytes`.
    fn scalar_len(bytes: &[u8]) -> usize {
        if bytes.first() != Some(&b'"') {
            let end = bytes.iter().position(|byte| b",:{}[]\" \t\r\n".contains(byte));
            return end.unwrap_or(bytes.len());
        }
        let mut index = 1;
        while let Some(byte) = bytes.get(index) {
            index += match byte {
                b'"' => return index + 1,
                b'\\' => 2,
                _ => 1,
            };
        }
        bytes.len()
    }
}

impl TokenCursor for JsonCursor<'_> {
    type Location = usize;

    fn next(&mut self) -> Option<(TokenKind, usize)> {
        let bytes = self.text.as_bytes();
        while matches!(bytes.get(self.offset)?, b' ' | b'\t' | b'\r' | b'\n' | b',' | b':') {
            self.offset += 1;
        }
        let start = self.offset;
        let (token, len) = match bytes[start] {
            b'{' => (TokenKind::Map, 1),
            b'[' => (TokenKind::List, 1),
            b'}' | b']' => (TokenKind::End, 1),
            _ => {
                let len = Self::scalar_len(&bytes[start..]);
                self.scalar = self.text.get(start..start + len).unwrap_or_default();
                (TokenKind::Scalar, len)
            }
        };
        self.offset += len;
        Some((token, start))
    }

    fn key(&self) -> Cow<'_, str> {
        let inner = self.scalar.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
        match inner {
            Some(plain) if !plain.contains('\\') => plain.into(),
            _ => serde_json::from_str::<String>(self.scalar).unwrap_or_default().into(),
        }
    }
}

/// Returns the line and column of the byte at `offset`.
pub(super) fn position(text: &str, offset: usize) -> Position {
    let before = text.get(..offset).unwrap_or(text);
    let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let line = 1 + before.bytes().filter(|byte| *byte == b'\n').count();
    Position { line, column: 1 + before[line_start..].chars().count() }
}
