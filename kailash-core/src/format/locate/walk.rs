//! Follows a path through the tokens of a JSON or YAML text.

use std::borrow::Cow;

/// The kind of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// The start of a map.
    Map,
    /// The start of a list.
    List,
    /// The end of a map or list.
    End,
    /// A key, or a value that is neither map nor list.
    Scalar,
}

/// A cursor over the tokens of a text. A map consists of its start token, alternating keys and values, and an end
/// token.
pub(super) trait TokenCursor: Clone {
    /// The location of a token.
    type Location: Copy;

    /// Returns the next token and its location.
    fn next(&mut self) -> Option<(TokenKind, Self::Location)>;

    /// Returns the text of the most recent scalar, as a key.
    fn key(&self) -> Cow<'_, str>;
}

/// The names that fields have in other dialects.
const ALIASES: [(&str, &str); 2] = [("type", "node_type"), ("config", "parameters")];

/// Returns the location of `path`, or of its longest existing prefix.
pub(super) fn find<T: TokenCursor>(mut tokens: T, path: &str) -> Option<T::Location> {
    let mut rest = path;
    let mut found = None;
    while !rest.is_empty() {
        let step = match tokens.next()?.0 {
            TokenKind::Map => find_member(&mut tokens, rest.strip_prefix('.').unwrap_or(rest)),
            TokenKind::List => find_item(&mut tokens, rest),
            TokenKind::Scalar | TokenKind::End => None,
        };
        let Some((location, cursor, remaining)) = step else { break };
        found = Some(location);
        tokens = cursor;
        rest = remaining;
    }
    found
}

type PathStep<'p, T> = Option<(<T as TokenCursor>::Location, T, &'p str)>;

/// Finds the map member whose key is the longest prefix of `rest`.
fn find_member<'p, T: TokenCursor>(tokens: &mut T, rest: &'p str) -> PathStep<'p, T> {
    let mut best: PathStep<'p, T> = None;
    let mut alias: PathStep<'p, T> = None;
    while let Some((token, location)) = tokens.next() {
        match token {
            TokenKind::End => break,
            TokenKind::Scalar => {
                let key = tokens.key();
                if let Some(remaining) = strip_key(rest, &key)
                    && best
                        .as_ref()
                        .is_none_or(|(_, _, best_remaining)| remaining.len() < best_remaining.len())
                {
                    best = Some((location, tokens.clone(), remaining));
                } else if let Some((name, _)) = ALIASES.iter().find(|(_, alias)| *alias == key)
                    && let Some(remaining) = strip_key(rest, name)
                {
                    alias = Some((location, tokens.clone(), remaining));
                }
            }
            TokenKind::Map | TokenKind::List => skip(tokens, token),
        }
        let Some((value, _)) = tokens.next() else { break };
        skip(tokens, value);
    }
    best.or(alias)
}

/// Returns the remainder of `rest` after `key`.
fn strip_key<'p>(rest: &'p str, key: &str) -> Option<&'p str> {
    let remaining = rest.strip_prefix(key)?;
    (remaining.is_empty() || remaining.starts_with(['.', '['])).then_some(remaining)
}

/// Finds the list item that `rest` starts with, as `[2]` or `.2`.
fn find_item<'p, T: TokenCursor>(tokens: &mut T, rest: &'p str) -> PathStep<'p, T> {
    let (index, remaining) = match rest.strip_prefix('[') {
        Some(inner) => inner.split_once(']')?,
        None => {
            let inner = rest.strip_prefix('.')?;
            inner.split_at(inner.find(['.', '[']).unwrap_or(inner.len()))
        }
    };
    for _ in 0..index.parse::<usize>().ok()? {
        let (token, _) = tokens.next()?;
        if token == TokenKind::End {
            return None;
        }
        skip(tokens, token);
    }
    let cursor = tokens.clone();
    match tokens.next()? {
        (TokenKind::End, _) => None,
        (_, location) => Some((location, cursor, remaining)),
    }
}

/// Skips the value that starts with `first`.
fn skip<T: TokenCursor>(tokens: &mut T, first: TokenKind) {
    let mut depth = usize::from(matches!(first, TokenKind::Map | TokenKind::List));
    while depth > 0 {
        match tokens.next() {
            Some((TokenKind::Map | TokenKind::List, _)) => depth += 1,
            Some((TokenKind::End, _)) => depth -= 1,
            Some((TokenKind::Scalar, _)) => {}
            None => return,
        }
    }
}
