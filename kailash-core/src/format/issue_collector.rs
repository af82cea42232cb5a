//! Collects a bounded number of issues while a document is read.

use std::fmt;

use crate::{
    Text, nearest,
    validate::{Issue, Issues},
};

/// The maximum number of listed issues; further ones are only counted.
const MAX_ISSUES: usize = 1000;

/// The part of a document that is being read.
#[derive(Clone, Copy, Debug)]
pub(super) enum DocumentLocation<'a> {
    /// The document itself.
    Top,
    /// A node in a map, by id.
    Node(&'a Text),
    /// A node in a list, by index.
    NodeIndex(usize),
    /// A connection.
    Connection(usize),
}

impl fmt::Display for DocumentLocation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Top => Ok(()),
            Self::Node(id) => write!(f, "nodes.{id}"),
            Self::NodeIndex(index) => write!(f, "nodes[{index}]"),
            Self::Connection(index) => write!(f, "connections[{index}]"),
        }
    }
}

impl DocumentLocation<'_> {
    fn path(self, field: &str) -> Option<String> {
        match (self, field) {
            (Self::Top, "") => None,
            (Self::Top, _) => Some(field.to_owned()),
            (_, "") => Some(self.to_string()),
            _ => Some(format!("{self}.{field}")),
        }
    }
}

/// The issues found so far.
#[derive(Debug, Default)]
pub(super) struct IssueCollector {
    issues: Vec<Issue>,
    omitted: usize,
}

impl IssueCollector {
    /// Records an issue for `field` at `at`. An empty `field` refers to the whole level.
    pub(super) fn add(
        &mut self,
        at: DocumentLocation<'_>,
        field: &str,
        code: &str,
        message: impl Into<String>,
    ) {
        self.push(at, field, Issue::error(code, message));
    }

    /// Records `issue`, whose location is relative to `field`.
    pub(super) fn push(&mut self, at: DocumentLocation<'_>, field: &str, mut issue: Issue) {
        if self.issues.len() == MAX_ISSUES {
            self.omitted += 1;
            return;
        }
        if let DocumentLocation::Node(id) = at {
            issue.node = Some(id.clone());
        }
        let inner = issue.place.take();
        issue.place = match (at.path(field), inner) {
            (Some(outer), Some(inner)) => Some(format!("{outer}.{inner}")),
            (outer, inner) => outer.or(inner),
        };
        self.issues.push(issue);
    }

    /// Records that `field` has the wrong shape.
    pub(super) fn wrong_shape(
        &mut self,
        at: DocumentLocation<'_>,
        field: &str,
        expected: &str,
        actual: &crate::Value,
    ) {
        let name = match at {
            _ if !field.is_empty() => format!("`{field}`"),
            DocumentLocation::Top => "a document".to_owned(),
            DocumentLocation::Node(_) | DocumentLocation::NodeIndex(_) => "a node".to_owned(),
            DocumentLocation::Connection(_) => "a connection".to_owned(),
        };
        let actual = match actual.as_f64() {
            Some(number) => number.to_string(),
            None => actual.kind().to_string(),
        };
        self.add(at, field, "document.shape", format!("{name} must be {expected}, not {actual}"));
    }

    /// Records that `field` is missing.
    pub(super) fn missing_field(&mut self, at: DocumentLocation<'_>, field: &str) {
        self.add(at, "", "document.field.missing", format!("`{field}` is missing"));
    }

    /// Records an unknown field.
    pub(super) fn unknown_field(&mut self, at: DocumentLocation<'_>, field: &str, valid_fields: &[&str]) {
        let issue = Issue::error("document.field.unknown", format!("unknown field `{field}`"));
        let issue = match nearest(field, valid_fields.iter().copied()) {
            Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
            None => issue.hint(format!("valid fields are: {}", valid_fields.join(", "))),
        };
        self.push(at, field, issue);
    }

    /// Whether there are no issues.
    pub(super) fn is_empty(&self) -> bool {
        self.issues.is_empty()
    }

    /// Returns `value` if there are no issues.
    pub(super) fn finish<T>(mut self, value: T) -> Result<T, Issues> {
        if self.issues.is_empty() {
            return Ok(value);
        }
        if self.omitted > 0 {
            let message = format!("and {} more problems", self.omitted);
            self.issues.push(Issue::error("document.limit", message));
        }
        Err(Issues(self.issues))
    }
}
