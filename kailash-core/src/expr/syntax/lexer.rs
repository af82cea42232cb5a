//! Splits a source into tokens. It drops comments, and the whitespace that a `-` in a delimiter removes.

use super::{Result, SyntaxError, Token, literals};

/// A symbol stands before those that it starts with.
#[rustfmt::skip]
const SYMBOLS: [&str; 25] = [
    "//", "**", "==", "!=", ">=", "<=",
    ".", "(", ")", ",", "|", "[", "]", "+", "-", "*", "/", "%", ":", "~", "=", ">", "<", "{", "}",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::expr) enum SourceKind {
    Expression,
    Template,
}

/// What the lexer is reading.
#[derive(Clone, Copy)]
enum Region {
    Text,
    /// The inside of `{{ }}`.
    Output,
    /// The inside of `{% %}`.
    Block,
}

pub(in crate::expr) struct Lexer<'s> {
    source: &'s str,
    offset: usize,
    line: usize,
    /// The line on which the latest token starts.
    token_line: usize,
    region: Region,
    /// Within brackets, `}}` closes two maps and not the tag.
    open_brackets: isize,
}

impl<'s> Lexer<'s> {
    pub(in crate::expr) fn new(source: &'s str, kind: SourceKind) -> Self {
        // As in Jinja2, the line break that ends a file is no part of the template.
        let source = source.strip_suffix('\n').unwrap_or(source);
        let source = source.strip_suffix('\r').unwrap_or(source);

        let region = match kind {
            SourceKind::Expression => Region::Output,
            SourceKind::Template => Region::Text,
        };
        Self { source, offset: 0, line: 1, token_line: 1, region, open_brackets: 0 }
    }

    /// Returns the next token, and [`Token::End`] from the end of the source on.
    pub(in crate::expr) fn next_token(&mut self) -> Result<Token<'s>> {
        match self.region {
            Region::Text => self.outside_tag(),
            Region::Output => self.inside_tag("}}", Token::OutputEnd),
            Region::Block => self.inside_tag("%}", Token::BlockEnd),
        }
    }

    pub(super) fn token_line(&self) -> usize {
        self.token_line
    }

    /// Returns the offset of the end of the latest token.
    pub(super) fn offset(&self) -> usize {
        self.offset
    }

    pub(super) fn source(&self) -> &'s str {
        self.source
    }

    fn outside_tag(&mut self) -> Result<Token<'s>> {
        loop {
            self.token_line = self.line;
            if self.rest().is_empty() {
                return Ok(Token::End);
            }

            let text = self.text();
            if !text.is_empty() {
                return Ok(Token::Text(text));
            }

            self.token_line = self.line;
            let delimiter = self.advance(2);
            if self.rest().starts_with(['-', '+']) {
                self.advance(1);
            }

            match delimiter {
                "{#" => self.skip_comment()?,
                "{{" => {
                    self.region = Region::Output;
                    return Ok(Token::OutputStart);
                }
                _ => return self.block_start(),
            }
        }
    }

    /// Reads the text before the next tag.
    fn text(&mut self) -> &'s str {
        let rest = self.rest();
        let is_tag = |index: &usize| rest[index + 1..].starts_with(['{', '%', '#']);
        let Some(length) = rest.match_indices('{').map(|(index, _)| index).find(is_tag) else {
            return self.advance(rest.len());
        };

        let text = self.advance(length);
        if rest[length + 2..].starts_with('-') { text.trim_end() } else { text }
    }

    fn skip_comment(&mut self) -> Result<()> {
        let Some(length) = self.rest().find("#}") else {
            return Err(self.unclosed("comment"));
        };

        let trims = self.advance(length).ends_with('-');
        self.close_tag(2, trims);
        Ok(())
    }

    /// Continues after `{%`. A whole block `raw` is one token of text.
    fn block_start(&mut self) -> Result<Token<'s>> {
        let Some((length, trims)) = bare_tag(self.rest(), "raw") else {
            self.region = Region::Block;
            return Ok(Token::BlockStart);
        };
        self.close_tag(length, trims);
        self.token_line = self.line;

        let rest = self.rest();
        for (text_length, _) in rest.match_indices("{%") {
            let tag = &rest[text_length + 2..];
            let content = tag.strip_prefix(['-', '+']).unwrap_or(tag);
            if let Some((length, trims)) = bare_tag(content, "endraw") {
                self.close_tag(rest.len() - content.len() + length, trims);
                let text = &rest[..text_length];
                return Ok(Token::Text(if tag.starts_with('-') { text.trim_end() } else { text }));
            }
        }
        Err(self.unclosed("raw block"))
    }

    /// Reads a token in a tag that ends with `delimiter`, whose token is `end`.
    fn inside_tag(&mut self, delimiter: &str, end: Token<'s>) -> Result<Token<'s>> {
        self.advance(self.rest().len() - self.rest().trim_ascii_start().len());
        self.token_line = self.line;

        let rest = self.rest();
        if self.open_brackets == 0
            && let Some((length, trims)) = closing(rest, delimiter)
        {
            self.close_tag(length, trims);
            return Ok(end);
        }

        match rest.bytes().next() {
            None => Ok(Token::End),
            Some(b'\'' | b'"') => self.string(),
            Some(b'0'..=b'9') => self.number(),
            Some(b'_' | b'a'..=b'z' | b'A'..=b'Z') => {
                Ok(Token::Name(self.advance(literals::name_length(rest))))
            }
            Some(_) => self.symbol(),
        }
    }

    fn string(&mut self) -> Result<Token<'s>> {
        let Some(length) = literals::string_length(self.rest()) else {
            return Err(self.unclosed("string"));
        };
        Ok(Token::Quoted(&self.advance(length)[1..length - 1]))
    }

    fn number(&mut self) -> Result<Token<'s>> {
        let is_index = self.source[..self.offset].ends_with('.');
        let (token, length) =
            literals::number(self.rest(), is_index).map_err(|message| self.error(message))?;

        self.advance(length);
        Ok(token)
    }

    fn symbol(&mut self) -> Result<Token<'s>> {
        let rest = self.rest();
        let Some(symbol) = SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol)) else {
            return Err(self.error("unexpected character"));
        };

        match symbol {
            "(" | "[" | "{" => self.open_brackets += 1,
            ")" | "]" | "}" => self.open_brackets -= 1,
            _ => {}
        }
        self.advance(symbol.len());
        Ok(Token::Symbol(symbol))
    }

    /// Passes the last `length` bytes of a tag, and the whitespace after it if the tag `trims` that.
    fn close_tag(&mut self, length: usize, trims: bool) {
        self.region = Region::Text;
        self.advance(length);
        if trims {
            self.advance(self.rest().len() - self.rest().trim_start().len());
        }
    }

    fn rest(&self) -> &'s str {
        &self.source[self.offset..]
    }

    fn advance(&mut self, length: usize) -> &'s str {
        let passed = &self.rest()[..length];
        self.offset += length;
        self.line += passed.bytes().filter(|byte| *byte == b'\n').count();
        passed
    }

    fn unclosed(&mut self, subject: &str) -> SyntaxError {
        self.advance(self.rest().len());
        self.error(&format!("unexpected end of {subject}"))
    }

    fn error(&self, message: &str) -> SyntaxError {
        SyntaxError { message: message.to_owned(), line: Some(self.line) }
    }
}

/// If `text` starts with the end of a tag, returns its length, and whether it removes the whitespace after it.
fn closing(text: &str, delimiter: &str) -> Option<(usize, bool)> {
    let rest = text.strip_prefix(['-', '+']).unwrap_or(text).strip_prefix(delimiter)?;
    Some((text.len() - rest.len(), text.starts_with('-')))
}

/// As [`closing`], for the inside and the end of a block tag that holds only `keyword`.
fn bare_tag(text: &str, keyword: &str) -> Option<(usize, bool)> {
    let rest = text.trim_ascii_start().strip_prefix(keyword)?.trim_ascii_start();
    let (length, trims) = closing(rest, "%}")?;
    Some((text.len() - rest.len() + length, trims))
}
