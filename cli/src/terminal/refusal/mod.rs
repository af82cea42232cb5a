//! The error of a command that was refused before it started anything (exit status 2).

pub(crate) mod diagnostics;
pub(crate) mod source;

use std::{fmt, io};

use kailash_core::{
    Error,
    validate::{Issue, Issues},
};

use self::source::SourceText;
use crate::terminal::term::TermPainter;

/// The issues that caused a refusal, and the source text that they refer to.
#[derive(Debug)]
pub(crate) struct Refusal {
    /// The file name to show if the text could not be read.
    pub(crate) name: Option<String>,
    /// The source text.
    pub(crate) source: Option<Box<SourceText>>,
    /// The issues, including warnings.
    pub(crate) issues: Vec<Issue>,
}

impl Refusal {
    /// Creates a refusal for an issue that does not refer to a source text.
    pub(crate) fn from_issue(issue: Issue) -> Self {
        Self { name: None, source: None, issues: vec![issue] }
    }

    /// Creates a refusal for an issue with the file `name` as a whole.
    pub(crate) fn in_file(name: &str, issue: Issue) -> Self {
        Self { name: Some(name.to_owned()), source: None, issues: vec![issue] }
    }

    /// Creates a refusal for issues in `source`.
    pub(crate) fn in_source(source: SourceText, issues: Issues) -> Self {
        Self { name: None, source: Some(Box::new(source)), issues: issues.0 }
    }

    /// Returns the display name of the source text.
    pub(crate) fn name(&self) -> Option<&str> {
        self.source.as_ref().map(|source| source.name.as_str()).or(self.name.as_deref())
    }

    /// Prints the issues to stderr as diagnostics.
    pub(crate) fn print(&self) -> io::Result<()> {
        diagnostics::print(&mut crate::terminal::term::err(), self, TermPainter::stderr())
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self::from_issue(Issue::from_error(&error))
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Issues(self.issues.clone()).fmt(f)
    }
}

impl std::error::Error for Refusal {}
