//! How a value becomes part of a path, a topic, a pattern, a URL or a statement, without changing what that means.

use super::TextSyntax;
use crate::{Error, Result, Value, comparison::display_value, expr::encode_url_part};

/// How a value becomes part of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Escaping {
    None,
    Level,
    TopicLevel,
    PatternLevel,
    Host,
    /// A segment at the start, where the author may have meant a whole URL.
    UrlStart,
    UrlSegment,
    UrlQuery,
}

/// The part of a URL in which a text ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum UrlPart {
    #[default]
    Start,
    /// The scheme, or a path without a server. The number counts the characters of `://` that have just passed.
    BeforeHost(usize),
    Host,
    Path,
    Query,
}

impl UrlPart {
    /// Returns the part that is reached after `text`.
    pub(super) fn after(self, text: &str) -> Self {
        text.bytes().fold(self, |part, byte| match (part, byte) {
            (Self::Query, _) | (_, b'?') => Self::Query,
            (Self::Path, _) | (Self::Host, b'/') => Self::Path,
            (Self::Host, _) | (Self::BeforeHost(2), b'/') => Self::Host,
            (Self::BeforeHost(1), b'/') => Self::BeforeHost(2),
            (_, b':') => Self::BeforeHost(1),
            _ => Self::BeforeHost(0),
        })
    }
}

/// Follows the quotes and comments of a SQL statement while it grows.
#[derive(Default)]
pub(super) struct SqlQuotes {
    quote: Option<u8>,
    is_in_comment: bool,
    previous: u8,
    /// The bytes of the statement that were read.
    read: usize,
}

impl SqlQuotes {
    /// Returns whether `statement` ends inside a quoted text or name. It must start with that of the last call.
    pub(super) fn are_open_after(&mut self, statement: &str) -> bool {
        for byte in statement[self.read..].bytes() {
            match (self.quote, byte) {
                _ if self.is_in_comment => self.is_in_comment = byte != b'\n',
                (None, b'-') => self.is_in_comment = self.previous == b'-',
                (None, b'\'' | b'"') => self.quote = Some(byte),
                (Some(open), _) if open == byte => self.quote = None,
                _ => {}
            }
            self.previous = byte;
        }

        self.read = statement.len();
        self.quote.is_some()
    }
}

impl Escaping {
    /// Returns the escaping of a value of the item in a text of `syntax`. In a URL, it depends on the `part`.
    pub(super) fn of_item(syntax: TextSyntax, part: UrlPart) -> Self {
        match (syntax, part) {
            (TextSyntax::Url, UrlPart::Start) => Self::UrlStart,
            (TextSyntax::Url, UrlPart::Host) => Self::Host,
            (TextSyntax::Url, UrlPart::Query) => Self::UrlQuery,
            (TextSyntax::Url, _) => Self::UrlSegment,
            (TextSyntax::Levels, _) => Self::Level,
            (TextSyntax::Topic, _) => Self::TopicLevel,
            (TextSyntax::Pattern, _) => Self::PatternLevel,
            _ => Self::None,
        }
    }

    /// Returns the escaping of a var. A deployment chooses the server, the folder and the wildcards.
    pub(super) fn of_constant(syntax: TextSyntax, part: UrlPart) -> Self {
        match Self::of_item(syntax, part) {
            escaping @ (Self::UrlSegment | Self::UrlQuery) => escaping,
            _ => Self::None,
        }
    }

    pub(super) fn apply(self, value: &Value) -> Result<String> {
        let text = match value {
            Value::Str(text) => text.to_string(),
            Value::Null if self == Self::None => String::new(),
            Value::Null | Value::List(_) | Value::Map(_) if self != Self::None => {
                let message = format!("{} cannot be part of a path, a topic or a URL", value.kind());
                let hint = match value {
                    Value::Null => "add a fallback: `x or 'none'`",
                    _ => "use one of its fields, or end the tag with `|safe` if you trust the value",
                };
                return Err(Error::invalid("input.computed", message).with_hint(hint));
            }
            other => other.to_json()?,
        };

        let is_dots = matches!(text.as_str(), "" | "." | "..");
        let is_level = || !is_dots && !text.contains(['/', '\\']);
        let is_host = |c: char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '[' | ']');
        let problem = match self {
            Self::Level | Self::TopicLevel | Self::PatternLevel if !is_level() => {
                "one level of a path or a topic"
            }
            // Kafka reads a topic that starts with `^` as a regular expression.
            Self::TopicLevel if text.contains(['#', '+']) || text.starts_with('^') => {
                "a level without a wildcard"
            }
            // An escaped star would find nothing, and hide that the author has meant a pattern.
            Self::PatternLevel if text.contains(['*', '?']) => "a level without a wildcard",
            Self::Host if is_dots || !text.chars().all(is_host) => "a host or a port",
            Self::UrlStart if is_dots || text.contains("://") => "a segment of a URL",
            Self::UrlSegment if is_dots => "a segment of a URL",
            Self::UrlStart | Self::UrlSegment | Self::UrlQuery => return Ok(encode_url_part(&text)),
            Self::PatternLevel => return Ok(escape_glob(&text)),
            Self::None | Self::Level | Self::TopicLevel | Self::Host => return Ok(text),
        };

        let message = format!("{} is not {problem}", display_value(value));
        Err(Error::invalid("input.computed", message)
            .with_hint("end the tag with `|safe` if you trust the value"))
    }
}

/// Returns a glob pattern that matches only `text`.
fn escape_glob(text: &str) -> String {
    let mut pattern = String::with_capacity(text.len());
    for character in text.chars() {
        if matches!(character, '[' | ']' | '{' | '}' | ',' | '!') {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    pattern
}
