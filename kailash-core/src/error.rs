//! The error type of Kailash: kind, code, location and retry advice.
//!
//! ```text
//! kind   class of the failure            -> HTTP status, exit code
//! code   stable identifier               "input.missing"
//! place  human-readable location         node `r`, parameter `file_path`
//! retry  never | now | after a delay
//! ```

mod preview;

use std::{borrow::Cow, error::Error as StdError, fmt, sync::Arc, time::Duration};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Map, Value};

/// The number of causes that `{:?}` follows.
const MAX_CAUSES: usize = 8;

/// `Result` with Kailash's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The class of a failure. HTTP statuses and process exit codes derive from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(title = "ErrorKind")]
pub enum ErrorKind {
    /// The document, parameter or value is invalid. Repeating the request fails again.
    Invalid,
    /// A named resource does not exist, such as a file, a node type or a key.
    Missing,
    /// A permission, credential or sandbox forbids the operation.
    Denied,
    /// A peer, service or device is temporarily unreachable.
    Unavailable,
    /// A timeout expired.
    Timeout,
    /// The operation was cancelled.
    Cancelled,
    /// A limit on size, depth, count or rate was reached.
    Limit,
    /// The operation conflicts with another writer, or with an earlier request that has the same key.
    Conflict,
    /// The code of a node failed.
    Node,
    /// A bug in Kailash.
    Internal,
}

impl ErrorKind {
    /// Returns the stable lower-case name that documents and events use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Invalid => "invalid",
            Self::Missing => "missing",
            Self::Denied => "denied",
            Self::Unavailable => "unavailable",
            Self::Timeout => "timeout",
            Self::Cancelled => "cancelled",
            Self::Limit => "limit",
            Self::Conflict => "conflict",
            Self::Node => "node",
            Self::Internal => "internal",
        }
    }

    /// Returns the HTTP status code (RFC 9110; 499 is the customary "client closed request").
    #[must_use]
    pub const fn http_status(self) -> u16 {
        match self {
            Self::Invalid => 422,
            Self::Missing => 404,
            Self::Denied => 403,
            Self::Unavailable => 503,
            Self::Timeout => 504,
            Self::Cancelled => 499,
            Self::Limit => 429,
            Self::Conflict => 409,
            Self::Node | Self::Internal => 500,
        }
    }

    /// Returns the retry advice for errors of this kind that do not set their own.
    #[must_use]
    pub const fn default_retry(self) -> Retry {
        match self {
            Self::Unavailable | Self::Timeout | Self::Limit => Retry::After(Duration::ZERO),
            Self::Node => Retry::Now,
            _ => Retry::Never,
        }
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Whether a failed operation may succeed on retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// A retry fails in the same way.
    Never,
    /// An immediate retry may succeed.
    Now,
    /// A retry may succeed after this delay. With zero, the retry policy chooses the delay.
    After(Duration),
}

impl Retry {
    /// Returns the stable name: `never`, `now` or `after`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Never => "never",
            Self::Now => "now",
            Self::After(_) => "after",
        }
    }
}

/// An error with a kind, a stable code, a location and retry advice. It has the size of one pointer.
///
/// `{}` prints the location and the message. `{:?}`, which `main` and `unwrap` use, adds the code, the causes, the
/// values that a failed node was given, and the hint. `{:#?}` prints the fields.
///
/// ```
/// let error = kailash_core::Error::invalid("order.empty", "the order has no items").with_hint("add an item");
/// assert_eq!(format!("{error:?}"), "the order has no items [order.empty]\n  hint: add an item");
/// ```
#[derive(Clone)]
pub struct Error(Box<ErrorInner>);

#[derive(Clone)]
struct ErrorInner {
    kind: ErrorKind,
    code: Cow<'static, str>,
    message: String,
    retry: Retry,
    place: Option<String>,
    hint: Option<String>,
    source: Option<Arc<dyn StdError + Send + Sync>>,
    inputs: Option<Arc<Map>>,
    item: Option<Value>,
}

impl Error {
    /// Creates an error of `kind` with a stable `code` and a lower-case message.
    #[must_use]
    pub fn new(kind: ErrorKind, code: impl Into<Cow<'static, str>>, message: impl Into<String>) -> Self {
        Self(Box::new(ErrorInner {
            kind,
            code: code.into(),
            message: crate::secrets::mask_message(message.into()),
            retry: kind.default_retry(),
            place: None,
            hint: None,
            source: None,
            inputs: None,
            item: None,
        }))
    }

    /// Creates an error for an invalid document, parameter or value.
    #[must_use]
    pub fn invalid(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, code, message)
    }

    /// Creates the error with which a node states that the caller's input was at fault. It has the kind `Invalid` and
    /// the code `input.rejected`, is never retried, and a host answers it with 422.
    ///
    /// ```
    /// let error = kailash_core::Error::reject("the order has no items");
    /// assert_eq!(error.code(), "input.rejected");
    /// ```
    #[must_use]
    pub fn reject(message: impl Into<String>) -> Self {
        Self::invalid("input.rejected", message)
    }

    /// Creates an error for a named resource that does not exist.
    #[must_use]
    pub fn missing(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Missing, code, message)
    }

    /// Creates an error for a failure in the code of a node.
    #[must_use]
    pub fn node(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Node, code, message)
    }

    /// Creates an error for a bug in Kailash.
    #[must_use]
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Internal, "internal", message)
    }

    /// Creates an error from the `panic` payload of a node. It is not retryable, because the same call would panic
    /// again.
    #[must_use]
    pub fn panicked(panic: &(dyn std::any::Any + Send)) -> Self {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        // `unwrap` on the error of another run prints that run's values, which must not become part of a message.
        let lines = text.unwrap_or("no message").split('\n');
        let lines: Vec<&str> =
            lines.filter(|line| !line.starts_with("  item: ") && !line.starts_with("  input ")).collect();
        let message = format!("the node panicked: {}", lines.join("\n"));
        Self::node("node.panic", message).with_retry(Retry::Never)
    }

    /// Creates an error for a failed operation on the file or directory `path`.
    #[must_use]
    pub fn io(path: &std::path::Path, source: std::io::Error) -> Self {
        let (kind, code) = classify_io(&source);
        Self::new(kind, code, format!("{}: {source}", path.display())).with_source(source)
    }

    /// Replaces the retry advice.
    #[must_use]
    pub fn with_retry(mut self, retry: Retry) -> Self {
        self.0.retry = retry;
        self
    }

    /// Sets the human-readable location of the error, such as `config.file_path` or `line 3`.
    #[must_use]
    pub fn at(mut self, place: impl Into<String>) -> Self {
        self.0.place = Some(crate::secrets::mask_message(place.into()));
        self
    }

    /// Puts `subject` before the message. Unlike [`Error::at`], it keeps what an earlier call has added.
    #[doc(hidden)]
    #[must_use]
    pub fn about(mut self, subject: &str) -> Self {
        self.0.message = crate::secrets::mask_message(format!("{subject}: {}", self.0.message));
        self
    }

    /// Sets a hint on how to fix the error.
    #[must_use]
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.0.hint = Some(crate::secrets::mask_known(&hint.into()).into_owned());
        self
    }

    /// Sets the hint for a limit that no setting raises. `remedy` says how to stay within it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_fixed_limit(self, remedy: &str) -> Self {
        self.with_hint(format!("this limit is fixed: {remedy}"))
    }

    /// Sets the underlying cause.
    #[must_use]
    pub fn with_source(mut self, source: impl StdError + Send + Sync + 'static) -> Self {
        self.0.source = Some(Arc::new(source));
        self
    }

    /// Sets the inputs of the failed node. The runtime does this; see [`Error::inputs`] for what is kept.
    #[must_use]
    pub fn with_inputs(mut self, inputs: &Map) -> Self {
        self.0.inputs = Some(Arc::new(inputs.preview()));
        self
    }

    /// Sets the item that could not be processed. It is masked and cut like [`Error::inputs`].
    #[must_use]
    pub fn with_item(mut self, item: &Value) -> Self {
        self.0.item = Some(item.preview());
        self
    }

    /// Restores what [`Error::inputs`] and [`Error::item`] returned. Cutting them again would falsify their counts.
    #[doc(hidden)]
    #[must_use]
    pub fn with_stored_previews(mut self, inputs: Option<Map>, item: Option<Value>) -> Self {
        self.0.inputs = inputs.map(Arc::new);
        self.0.item = item;
        self
    }

    /// Like [`Error::with_source`], for a cause whose type is not known.
    pub(crate) fn with_shared_source(mut self, source: Arc<dyn StdError + Send + Sync>) -> Self {
        self.0.source = Some(source);
        self
    }

    /// Returns the class of the failure.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the stable, machine-readable code.
    #[must_use]
    pub fn code(&self) -> &str {
        &self.0.code
    }

    /// Returns the message, without location and hint.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns whether a retry may succeed.
    #[must_use]
    pub fn retry(&self) -> Retry {
        self.0.retry
    }

    /// Returns the location of the error.
    #[must_use]
    pub fn place(&self) -> Option<&str> {
        self.0.place.as_deref()
    }

    /// Returns the hint on how to fix the error.
    #[must_use]
    pub fn hint(&self) -> Option<&str> {
        self.0.hint.as_deref()
    }

    /// Returns the inputs that the failed node was given, by name.
    ///
    /// They are meant for the workflow's developer, not for its callers. Recognised secrets are `***`, and long texts,
    /// lists and maps are cut, so that the whole takes a few kilobytes at most.
    ///
    /// The runtime reads them again after the failure, so a successful node pays nothing for them. With
    /// `OutputRetention::Leaves`, a value that was moved into its last reader is `<not retained>`. A failure
    /// that a `ForEach` turns into null has no values.
    #[must_use]
    pub fn inputs(&self) -> Option<&Map> {
        self.0.inputs.as_deref()
    }

    /// Returns the item of a list, a `ForEach` or a stream on which the node failed. It is masked and cut like
    /// [`Error::inputs`].
    ///
    /// Inside a `ForEach`, it is the item of the innermost one. A stage that is called for each item holds a
    /// reference to it, and a node that stops a flow reports the item that it could not process. On a stream,
    /// `Map` and `Filter` report the failed row; other stages that take batches name only its position.
    #[must_use]
    pub fn item(&self) -> Option<&Value> {
        self.0.item.as_ref()
    }

    fn fmt_fields(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Error");
        fields
            .field("kind", &self.0.kind)
            .field("code", &self.0.code)
            .field("message", &self.0.message)
            .field("place", &self.0.place)
            .field("hint", &self.0.hint)
            .field("retry", &self.0.retry);
        if let Some(item) = &self.0.item {
            fields.field("item", item);
        }
        if let Some(inputs) = &self.0.inputs {
            fields.field("inputs", inputs);
        }
        fields.finish()
    }
}

/// Lets `?` take an I/O error. [`Error::io`] also names the file, so prefer it where there is one.
impl From<std::io::Error> for Error {
    fn from(source: std::io::Error) -> Self {
        let (kind, code) = classify_io(&source);
        Self::new(kind, code, source.to_string()).with_source(source)
    }
}

fn classify_io(error: &std::io::Error) -> (ErrorKind, &'static str) {
    use std::io::ErrorKind as Io;
    match error.kind() {
        Io::NotFound => (ErrorKind::Missing, "io.not_found"),
        Io::PermissionDenied | Io::ReadOnlyFilesystem => (ErrorKind::Denied, "io.denied"),
        Io::StorageFull | Io::QuotaExceeded | Io::FileTooLarge => (ErrorKind::Limit, "io.full"),
        Io::InvalidData => (ErrorKind::Invalid, "io.invalid_data"),
        Io::IsADirectory => (ErrorKind::Invalid, "io.is_directory"),
        Io::NotADirectory => (ErrorKind::Invalid, "io.not_directory"),
        _ => (ErrorKind::Unavailable, "io"),
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0.place {
            Some(place) => write!(f, "{place}: {}", self.0.message),
            None => f.write_str(&self.0.message),
        }
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if f.alternate() {
            return self.fmt_fields(f);
        }
        write!(f, "{self} [{}]", self.0.code)?;
        for cause in std::iter::successors(self.source(), |&cause| cause.source()).take(MAX_CAUSES) {
            let cause = crate::secrets::mask_message(cause.to_string());
            // Many messages quote their cause.
            if !self.0.message.contains(&cause) {
                write!(f, "\n  caused by: {cause}")?;
            }
        }
        let json = |value: &Value| value.to_json().unwrap_or_default();
        if let Some(item) = self.item() {
            write!(f, "\n  item: {}", json(item))?;
        }
        for (name, value) in self.inputs().into_iter().flatten() {
            write!(f, "\n  input {name}: {}", json(value))?;
        }
        match self.hint() {
            Some(hint) => write!(f, "\n  hint: {hint}"),
            None => Ok(()),
        }
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source.as_deref().map(|source| source as _)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn display_prints_location_before_message() {
        let error = Error::invalid("value.kind", "expected a list").at("config.data").with_hint("use [..]");
        assert_eq!(error.to_string(), "config.data: expected a list");
        assert_eq!(error.hint(), Some("use [..]"));
        assert_eq!(error.retry(), Retry::Never);
    }

    #[test]
    fn debug_prints_text_and_alternate_debug_prints_fields() {
        let inputs: Map =
            [("limit".into(), Value::Int(3)), ("token".into(), "hush".into())].into_iter().collect();
        let error = Error::node("test.no", "cannot send")
            .at("row 2")
            .with_source(std::io::Error::other("refused by redis://:hush@h"))
            .with_item(&"a".into())
            .with_inputs(&inputs)
            .with_hint("start it");
        let expected = [
            "row 2: cannot send [test.no]",
            "  caused by: refused by redis://:***@h",
            "  item: \"a\"",
            "  input limit: 3",
            "  input token: \"***\"",
            "  hint: start it",
        ];
        assert_eq!(format!("{error:?}"), expected.join("\n"));
        assert!(format!("{error:#?}").starts_with("Error {\n    kind: Node,"));
        assert_eq!(error.to_string(), "row 2: cannot send", "values are never part of the message");
    }

    #[test]
    fn debug_omits_a_cause_that_the_message_quotes() {
        let error = Error::io("f".as_ref(), std::io::Error::other("broken"));
        assert_eq!(format!("{error:?}"), "f: broken [io]");
    }

    #[test]
    fn panic_with_an_error_does_not_quote_its_values() {
        let inputs: Map = [("limit".into(), Value::Int(3))].into_iter().collect();
        let text = format!("{:?}", Error::node("test.no", "no").with_item(&"a".into()).with_inputs(&inputs));
        assert_eq!(Error::panicked(&text).message(), "the node panicked: no [test.no]");
    }

    #[test]
    fn rejection_is_invalid_and_never_retried() {
        let error = Error::reject("no items");
        assert_eq!(
            (error.kind(), error.code(), error.retry()),
            (ErrorKind::Invalid, "input.rejected", Retry::Never)
        );
    }

    #[test]
    fn missing_file_has_kind_missing() {
        let error = Error::io("no/file".as_ref(), std::io::ErrorKind::NotFound.into());
        assert_eq!((error.kind(), error.code()), (ErrorKind::Missing, "io.not_found"));
    }

    #[test]
    fn io_error_converts_with_its_kind() {
        let error = Error::from(std::io::Error::from(std::io::ErrorKind::PermissionDenied));

        assert_eq!(error.kind(), ErrorKind::Denied);
        assert_eq!(error.code(), "io.denied");
    }
}
