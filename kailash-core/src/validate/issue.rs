//! Validation issues: [`Issue`] and the list [`Issues`].

use std::fmt;

use schemars::JsonSchema;
use serde::Serialize;

use crate::{Error, ErrorKind, Text, format::Position};

/// Whether an issue prevents the workflow from running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// The workflow cannot run.
    Error,
    /// The workflow runs, but perhaps not as intended.
    Warning,
}

/// An error or warning about a workflow.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(title = "Issue")]
pub struct Issue {
    /// Whether the issue prevents the workflow from running.
    pub severity: Severity,
    /// The stable, machine-readable code.
    pub code: Text,
    /// The id of the affected node.
    pub node: Option<Text>,
    /// A description of the problem.
    pub message: String,
    /// A hint on how to fix it.
    pub hint: Option<String>,
    /// The location in the document, such as `nodes.reader.config.file_path` or `connections[2]`.
    #[schemars(extend("examples" = ["nodes.sum.config.expression"]))]
    pub place: Option<String>,
    /// The class of the failure: `Invalid`, unless the host caused it.
    #[serde(skip)]
    pub kind: ErrorKind,
    /// See [`Issue::tolerated_if_stored`].
    #[serde(skip)]
    #[doc(hidden)]
    pub refuses_new: bool,
}

impl Issue {
    /// Creates an error, which prevents the workflow from running.
    #[must_use]
    pub fn error(code: &str, message: impl Into<String>) -> Self {
        Self {
            severity: Severity::Error,
            code: code.into(),
            node: None,
            message: crate::secrets::mask_message(message.into()),
            hint: None,
            place: None,
            kind: ErrorKind::Invalid,
            refuses_new: false,
        }
    }

    /// Creates a warning, which does not prevent the workflow from running.
    #[must_use]
    pub fn warning(code: &str, message: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, ..Self::error(code, message) }
    }

    /// Converts `error` to an issue.
    #[must_use]
    pub fn from_error(error: &Error) -> Self {
        let mut issue = Self::error(error.code(), error.message());
        issue.hint = error.hint().map(str::to_owned);
        issue.place = error.place().map(str::to_owned);
        issue.kind = error.kind();
        issue
    }

    /// Turns an error into a warning that only a stored document may keep. That must still build after an upgrade or under
    /// a stricter policy, whereas a new one is [refused](Issues::check_new).
    #[doc(hidden)]
    #[must_use]
    pub fn tolerated_if_stored(self) -> Self {
        Self { severity: Severity::Warning, refuses_new: true, ..self }
    }

    /// Sets a hint.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Sets the location in the document.
    #[must_use]
    pub fn at(mut self, place: impl Into<String>) -> Self {
        self.place = Some(place.into());
        self
    }

    /// Attributes the issue to `node`, whose location is `place`. An existing location becomes relative to it.
    #[must_use]
    pub fn in_node(mut self, node: &Text, place: &str) -> Self {
        self.node = Some(node.clone());
        self.place = Some(match self.place {
            Some(inner) => format!("{place}.{inner}"),
            None => place.to_owned(),
        });
        self
    }

    /// Makes the location relative to the node's config.
    #[must_use]
    pub fn in_config(mut self) -> Self {
        self.place = Some(match self.place {
            Some(inner) => format!("config.{inner}"),
            None => "config".to_owned(),
        });
        self
    }

    /// Returns whether the issue prevents the workflow from running.
    #[must_use]
    pub fn is_error(&self) -> bool {
        self.severity == Severity::Error
    }
}

impl fmt::Display for Issue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A path in the document would only repeat the node and the message.
        if let Some(place) = &self.place
            && Position::is_position(place)
        {
            write!(f, "{place}: ")?;
        }
        if let Some(node) = &self.node {
            write!(f, "node `{node}`: ")?;
        }
        write!(f, "{} [{}]", self.message, self.code)?;
        if let Some(hint) = &self.hint {
            write!(f, "\n  hint: {hint}")?;
        }
        Ok(())
    }
}

/// All issues of a workflow that cannot run, including warnings. `{:?}` prints them as text, and `{:#?}` as fields.
#[derive(Clone, PartialEq, Serialize, thiserror::Error)]
#[serde(transparent)]
pub struct Issues(pub Vec<Issue>);

impl Issues {
    /// The number of issues after which a check of a caller's input may stop.
    pub const ENOUGH: usize = 100;

    /// Checks the `warnings` of a document that is not stored yet.
    ///
    /// # Errors
    /// Those that are only [tolerated if stored](Issue::tolerated_if_stored), as errors.
    #[doc(hidden)]
    pub fn check_new<'w>(warnings: impl IntoIterator<Item = &'w Issue>) -> Result<(), Self> {
        let refused = warnings.into_iter().filter(|warning| warning.refuses_new);
        let errors: Vec<_> =
            refused.map(|warning| Issue { severity: Severity::Error, ..warning.clone() }).collect();
        if errors.is_empty() { Ok(()) } else { Err(Self(errors)) }
    }

    /// Returns the kind of the first error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.errors().next().map_or(ErrorKind::Invalid, |issue| issue.kind)
    }

    /// Returns the errors, without the warnings.
    pub fn errors(&self) -> impl Iterator<Item = &Issue> {
        self.0.iter().filter(|issue| issue.is_error())
    }
}

impl fmt::Display for Issues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.errors().count();
        write!(f, "{count} problem{} in the workflow", if count == 1 { "" } else { "s" })?;
        for issue in &self.0 {
            write!(f, "\n{issue}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Issues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if f.alternate() { f.debug_tuple("Issues").field(&self.0).finish() } else { write!(f, "{self}") }
    }
}

impl From<Error> for Issues {
    fn from(error: Error) -> Self {
        Self(vec![Issue::from_error(&error)])
    }
}

impl From<Issue> for Error {
    /// The inverse of [`Issue::from_error`].
    fn from(issue: Issue) -> Self {
        let mut error = Self::new(issue.kind, issue.code.to_string(), issue.message);
        if let Some(place) = issue.place {
            error = error.at(place);
        }
        match issue.hint {
            Some(hint) => error.with_hint(hint),
            None => error,
        }
    }
}

impl From<Issues> for Error {
    fn from(issues: Issues) -> Self {
        let first = issues.errors().next();
        let code = first.map_or("workflow.invalid", |issue| match issue.code.as_str() {
            "input.missing" => "input.missing",
            "param.closed" => "param.closed",
            _ => "workflow.invalid",
        });
        Self::new(issues.kind(), code, issues.to_string())
    }
}
