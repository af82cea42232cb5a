//! Finds the line and column of a path such as `nodes.read.config.file_path` in the text of a document.
//!
//! No tree is built: JSON is read by a small tolerant scanner, YAML from the events of its parser. Each search scans
//! the text once up to the path, so it suits error messages but not loops over data.

mod json;
mod walk;
#[cfg(feature = "yaml")]
mod yaml;

use serde::Serialize;

use super::Syntax;

/// A position in a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Position {
    /// The line, starting at 1.
    pub line: usize,
    /// The character within the line, starting at 1.
    pub column: usize,
}

impl Position {
    /// Returns the position as the place of an issue, such as `rooms.yaml, line 2 column 5`. `file` may be empty.
    pub(crate) fn in_file(self, file: &str) -> String {
        let separator = if file.is_empty() { "" } else { ", " };
        format!("{file}{separator}line {} column {}", self.line, self.column)
    }

    /// Returns whether `place` is a position, with or without a file, instead of a path in the document.
    pub(crate) fn is_position(place: &str) -> bool {
        place.rsplit(", ").next().and_then(parse_position).is_some()
    }
}

/// Finds `path` in `text`: the key of a field, or the item of a list. If the full path does not exist, its longest
/// existing prefix is found. A path of the form `line 2 column 5` is returned as that position.
///
/// Node ids and keys may contain dots; the longest matching key wins. In YAML, a value inside an alias is located at
/// the alias.
///
/// Returns `None` if `text` cannot be read that far, or contains no part of the path.
#[must_use]
pub fn locate(text: &str, syntax: Syntax, path: &str) -> Option<Position> {
    if let Some(position) = parse_position(path) {
        return Some(position);
    }
    match syntax {
        Syntax::Json => {
            walk::find(json::JsonCursor::new(text), path).map(|offset| json::position(text, offset))
        }
        #[cfg(not(feature = "yaml"))]
        Syntax::Yaml => None,
        #[cfg(feature = "yaml")]
        Syntax::Yaml => walk::find(yaml::YamlCursor::new(&yaml::tokens(text)), path),
    }
}

/// Parses a position of the form `line 2 column 5`.
fn parse_position(path: &str) -> Option<Position> {
    let (line, column) = path.strip_prefix("line ")?.split_once(" column ")?;
    Some(Position { line: line.parse().ok()?, column: column.parse().ok()? })
}
