//! What the text of a parameter is written in, which decides how a value enters it.

/// The syntax of a parameter's text. In a document of format 2.0, it decides what `{{ }}` and `vars` do there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TextSyntax {
    /// Ordinary text, in which a value is written out.
    Plain,
    /// A URL. A value is percent-encoded as one segment of the path, or as one part of the query.
    Url,
    /// A file path or a topic. A value of the item must be a single level.
    Levels,
    /// A SQL statement. A value becomes `?`, and is passed in a list.
    Sql {
        /// The input that takes the list.
        parameters: &'static str,
    },
    /// An expression, which reads `vars` without braces.
    Expression,
    /// A template that the node renders itself. Its tags can read `vars`.
    Template,
    /// Maps, such as messages or targets, in which a URL, a path or a topic is known by its [name](Self::of_name).
    Entries,
    /// Code or a nested document, which stays as it is written.
    Verbatim,
}

impl TextSyntax {
    /// Returns the syntax that a parameter called `name` usually has.
    #[must_use]
    pub fn of_name(name: &str) -> Self {
        match name {
            "url" | "base_url" | "endpoint" | "resource" => Self::Url,
            "file_path" | "folder" | "directory_path" | "topic" => Self::Levels,
            "services" | "targets" => Self::Entries,
            "expression" | "condition" => Self::Expression,
            "template" => Self::Template,
            "code" | "processing_code" | "transformations" | "workflow" | "workflow_dict" => Self::Verbatim,
            _ => Self::Plain,
        }
    }

    /// Returns the syntax of the entry `name` of a map in an input of this syntax.
    pub(super) fn of_entry(self, name: &str) -> Self {
        match (self, Self::of_name(name)) {
            (Self::Entries, syntax @ (Self::Url | Self::Levels)) => syntax,
            _ => Self::Plain,
        }
    }
}
