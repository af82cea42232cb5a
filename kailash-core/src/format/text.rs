//! Parses and prints documents as JSON or YAML text, with limits on size and nesting.

use std::path::Path;

use serde::de::DeserializeOwned;
#[cfg(feature = "yaml")]
use serde_saphyr::{Error as YamlError, MessageFormatter, UserMessageFormatter};

use super::{
    document::{document_of_raw, write},
    raw::RawDocument,
};
use crate::{
    Error, Result, Value,
    validate::{Issue, Issues},
    workflow::{Dialect, Document},
};

/// The maximum length of a document, in bytes.
pub const MAX_TEXT: usize = 64 << 20;
/// The maximum number of nodes in a document.
pub const MAX_NODES: usize = 1_000_000;
/// The maximum number of connections in a document.
pub const MAX_CONNECTIONS: usize = 4_000_000;

/// The maximum nesting depth of YAML. It is half that of JSON, because the YAML parser needs much more stack.
#[cfg(feature = "yaml")]
const MAX_YAML_DEPTH: usize = 64;

/// The maximum total expansion of the anchors and aliases of a YAML text, in scalars, maps and lists.
#[cfg(feature = "yaml")]
const MAX_ALIAS_EVENTS: usize = 100_000;

/// The syntax of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// JSON (RFC 8259).
    Json,
    /// YAML 1.2, in which `yes` and `on` are strings.
    Yaml,
}

impl Syntax {
    /// Infers the syntax from a file name: YAML for `.yaml` and `.yml`, otherwise JSON.
    #[must_use]
    pub fn of_path(path: &Path) -> Self {
        match path.extension().and_then(|extension| extension.to_str()) {
            Some(name) if name.eq_ignore_ascii_case("yaml") || name.eq_ignore_ascii_case("yml") => Self::Yaml,
            _ => Self::Json,
        }
    }
}

/// Reads a document in any dialect.
///
/// # Errors
/// Returns all issues found. If the text is not valid JSON or YAML, returns only the first, with a location such as
/// `line 2 column 5`.
pub fn read(text: &str, syntax: Syntax) -> Result<Document, Issues> {
    if text.len() > MAX_TEXT {
        let message = format!(
            "a document may have {MAX_TEXT} bytes at most (a fixed limit), this one has {}",
            text.len()
        );
        return Err(Issues(vec![Issue::error("document.limit", message)]));
    }
    // Some editors start a file with a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    document_of_raw(parse::<RawDocument>(text, syntax).map_err(|issue| Issues(vec![issue]))?)
}

/// Reads any value, by the rules for the text of a document.
pub(crate) fn read_value(text: &str, syntax: Syntax) -> Result<Value, Issue> {
    parse(text, syntax)
}

fn parse<T: DeserializeOwned>(text: &str, syntax: Syntax) -> Result<T, Issue> {
    match syntax {
        Syntax::Json => serde_json::from_str(text).map_err(|error| json_issue(&error)),
        #[cfg(feature = "yaml")]
        Syntax::Yaml => from_yaml(text).map_err(|error| yaml_issue(&error)),
        #[cfg(not(feature = "yaml"))]
        Syntax::Yaml => Err(Issue::from_error(&no_yaml())),
    }
}

/// Prints `document` in `dialect` as JSON or YAML, indented by two spaces.
///
/// # Errors
/// As [`write()`]; kind `Invalid` if a number is NaN or infinite, and if YAML would be nested more than 64 levels deep.
pub fn to_text(document: &Document, dialect: Dialect, syntax: Syntax) -> Result<String> {
    value_to_text(&write(document, dialect)?, syntax)
}

/// Like [`to_text`], for a document that is [written](write) already. It need not be valid, as with masked secrets.
///
/// # Errors
/// As [`to_text`].
#[doc(hidden)]
pub fn value_to_text(value: &Value, syntax: Syntax) -> Result<String> {
    let mut text = match syntax {
        Syntax::Json => serde_json::to_string_pretty(value).map_err(|error| write_error(&error))?,
        #[cfg(not(feature = "yaml"))]
        Syntax::Yaml => return Err(no_yaml()),
        #[cfg(feature = "yaml")]
        Syntax::Yaml if value.is_deeper(MAX_YAML_DEPTH) => {
            let message = format!("YAML may be nested {MAX_YAML_DEPTH} levels deep at most (a fixed limit)");
            return Err(Error::invalid("document.limit", message).with_hint("write JSON"));
        }
        #[cfg(feature = "yaml")]
        Syntax::Yaml => {
            let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
            serde_saphyr::to_string_with_options(value, options).map_err(|error| write_error(&error))?
        }
    };
    if !text.ends_with('\n') {
        text.push('\n');
    }
    Ok(text)
}

#[cfg(not(feature = "yaml"))]
fn no_yaml() -> Error {
    Error::invalid("document.yaml", "this build has no support for YAML")
        .with_hint("use JSON, or the feature `yaml`")
}

fn write_error(error: &impl ToString) -> Error {
    Error::invalid("document.write", error.to_string())
}

#[cfg(feature = "yaml")]
fn from_yaml<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_depth: MAX_YAML_DEPTH,
            max_events: MAX_TEXT,
            max_nodes: MAX_TEXT,
            max_recorded_anchor_events: MAX_ALIAS_EVENTS,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: MAX_ALIAS_EVENTS },
        strict_booleans: true,
        reject_unsupported_tags: true,
        with_snippet: false,
    };
    let text = super::keep_digits(text);
    serde_saphyr::from_str_with_options(&super::python_tags::strip_tuple_tags(&text), options)
}

fn json_issue(error: &serde_json::Error) -> Issue {
    let text = error.to_string();
    let message = text.split(" at line ").next().unwrap_or(&text);
    let issue = if message.contains("recursion limit") {
        Issue::error("document.limit", message).hint("nest at most 127 levels (a fixed limit)")
    } else if message.starts_with("duplicate key") {
        Issue::error("document.field.twice", message)
    } else {
        Issue::error("document.syntax", message)
    };
    issue.at(format!("line {} column {}", error.line(), error.column()))
}

#[cfg(feature = "yaml")]
fn yaml_issue(error: &YamlError) -> Issue {
    let mut cause = error;
    while let YamlError::AliasError { error, .. } | YamlError::WithSnippet { error, .. } = cause {
        cause = error;
    }
    let limit = |message: &str| Issue::error("document.limit", message);
    let issue = match cause {
        YamlError::Budget { .. } => limit("the YAML text is too large or too deep").hint(format!(
            "nest at most {MAX_YAML_DEPTH} levels (a fixed limit), and keep aliased values small"
        )),
        YamlError::AliasReplayLimitExceeded { .. }
        | YamlError::AliasExpansionLimitExceeded { .. }
        | YamlError::AliasReplayStackDepthExceeded { .. } => {
            limit("the YAML aliases expand to too much data")
        }
        YamlError::MultipleDocuments { .. } => {
            Issue::error("document.several", "the text holds several YAML documents")
                .hint("use one file per workflow")
        }
        YamlError::DuplicateMappingKey { key, .. } => {
            let key = key.as_deref().unwrap_or_default();
            Issue::error("document.field.twice", format!("duplicate key `{key}`"))
        }
        other => Issue::error("document.syntax", UserMessageFormatter.format_message(other)),
    };
    match error.location() {
        Some(location) if location.line() > 0 => {
            issue.at(format!("line {} column {}", location.line(), location.column()))
        }
        _ => issue,
    }
}
