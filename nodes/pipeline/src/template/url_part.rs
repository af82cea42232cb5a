//! Inserts values into a URL, so that each stays within its part.

use kailash_core::Result;
use url::form_urlencoded;

use super::unsafe_value;

/// The part of a URL in which a text ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UrlPart {
    Start,
    /// The scheme, host and port, with the number of slashes so far.
    Origin(u8),
    Path,
    Query,
}

impl UrlPart {
    /// Returns the part after `text`.
    pub(super) fn after(self, text: &str) -> Self {
        text.trim().chars().fold(self, |part, c| match (part, c) {
            (_, '?' | '#') => Self::Query,
            (Self::Start, _) => Self::Origin(0),
            (Self::Origin(2), '/') => Self::Path,
            (Self::Origin(slashes), '/') => Self::Origin(slashes + 1),
            _ => part,
        })
    }

    /// Returns `text` as it can stand between the texts `before` and `after`.
    pub(super) fn escape(self, text: String, before: &str, after: &str) -> Result<String> {
        let follows_name = before.ends_with(|c: char| c.is_alphanumeric() || c == ']');
        let ends_part = after.trim().is_empty() || after.starts_with(['/', '?', '#']);
        match self {
            // The pipeline leaves the base URL to its data.
            Self::Start if !after.starts_with("://") => Ok(text),
            Self::Start | Self::Query => Ok(encode(&text)),
            // Parsers resolve these segments even if they are encoded.
            _ if text.split(['/', '\\']).any(|segment| matches!(segment, "." | "..")) => {
                Err(unsafe_value("a URL", "has a `.` or `..` segment"))
            }
            _ if text.is_empty() && before.ends_with('/') && ends_part => {
                Err(unsafe_value("a URL", "is empty"))
            }
            _ if follows_name && ends_part && (text.is_empty() || text.starts_with('/')) => {
                Ok(encode(&text).replace("%2F", "/"))
            }
            Self::Origin(_) if follows_name && ends_part => {
                Err(unsafe_value("a URL", "follows the host and does not start with `/`"))
            }
            Self::Origin(_) if before.ends_with("//") && ends_part => Ok(encode(&text).replace("%3A", ":")),
            Self::Origin(_) | Self::Path => Ok(encode(&text)),
        }
    }
}

fn encode(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>().replace('+', "%20")
}
