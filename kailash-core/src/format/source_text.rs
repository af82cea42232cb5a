//! The text of a document together with the name of its file, so that an issue can say where it is.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use super::{MAX_TEXT, Position, Syntax, locate};
use crate::{
    Error, nearest,
    subflow::SubflowFiles,
    validate::{Issue, Issues},
};

/// The number of issues that get a position. Each search scans the text.
const MAX_LOCATED_ISSUES: usize = 20;

/// The text of a document.
#[derive(Clone, Debug)]
pub struct SourceText {
    /// The path of the file as the user wrote it. It is empty if the text comes from no file.
    pub name: String,
    /// The text.
    pub text: String,
    /// The syntax of the text.
    pub syntax: Syntax,
    /// The files of its sub-flows, once those are expanded.
    pub subflows: SubflowFiles,
}

impl SourceText {
    /// Takes a `text` that was not read from a file.
    #[must_use]
    pub fn new(name: String, text: String, syntax: Syntax) -> Self {
        Self { name, text, syntax, subflows: SubflowFiles::default() }
    }

    /// Reads the file at `path`.
    ///
    /// # Errors
    /// The file cannot be read, is not UTF-8, or exceeds the size limit for documents.
    pub fn open(path: &Path) -> Result<Self, Issue> {
        let file = File::open(path).map_err(|error| unreadable_issue(path, error))?;
        Self::read(path, file)
    }

    /// Like [`SourceText::open`], for the content that `reader` gives.
    ///
    /// # Errors
    /// Those of [`SourceText::open`].
    pub fn read(path: &Path, reader: impl Read) -> Result<Self, Issue> {
        let mut bytes = Vec::new();
        let read = reader.take(MAX_TEXT as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|error| unreadable_issue(path, error))?;
        if bytes.len() > MAX_TEXT {
            let message = format!("the file is larger than {} MiB, which is a fixed limit", MAX_TEXT >> 20);
            return Err(Issue::error("document.limit", message));
        }

        let mut text = String::from_utf8(bytes).map_err(|error| encoding_issue(&error))?;
        if text.starts_with('\u{feff}') {
            text.remove(0);
        }

        let syntax = if path.extension().is_some() {
            Syntax::of_path(path)
        } else if text.trim_start().starts_with(['{', '[']) {
            Syntax::Json
        } else {
            Syntax::Yaml
        };
        Ok(Self::new(path.display().to_string(), text, syntax))
    }

    /// Returns the text that holds `place`, which is this one or that of a sub-flow, and the place within it.
    #[must_use]
    pub fn resolve(&self, place: &str) -> (&Self, String) {
        let (text, place) = self.subflows.resolve(place);
        (text.unwrap_or(self), place)
    }

    /// Returns whether the text is YAML that needs no file of a sub-flow, so that a host can take it with its comments.
    #[must_use]
    pub fn is_whole_yaml(&self) -> bool {
        self.syntax == Syntax::Yaml && self.subflows.is_empty()
    }

    /// Returns the position of `place` in the text.
    #[must_use]
    pub fn position(&self, place: &str) -> Option<Position> {
        locate(&self.text, self.syntax, place)
    }

    /// Returns line `number`, counted from 1.
    #[must_use]
    pub fn line(&self, number: usize) -> Option<&str> {
        self.text.lines().nth(number.checked_sub(1)?)
    }

    /// Replaces the place of each issue by its file, line and column.
    pub(crate) fn locate_issues(&self, mut issues: Issues) -> Issues {
        for issue in issues.0.iter_mut().take(MAX_LOCATED_ISSUES) {
            let Some(place) = &issue.place else { continue };
            let (source, place) = self.resolve(place);
            if let Some(position) = source.position(&place) {
                issue.place = Some(position.in_file(&source.name));
            }
        }
        issues
    }
}

fn unreadable_issue(path: &Path, error: io::Error) -> Issue {
    let description = error.to_string();
    let reason = description.split(" (os error").next().unwrap_or(&description).to_lowercase();
    let is_missing = error.kind() == io::ErrorKind::NotFound;
    let message = format!("cannot read `{}`: {reason}", path.display());
    let issue = Issue::error(Error::from(error).code(), message);

    if is_missing && let Some(similar) = similar_file_name(path) {
        return issue.hint(format!("did you mean `{similar}`?"));
    }
    issue
}

/// Returns the file in the same folder whose name is most similar to that of `path`.
fn similar_file_name(path: &Path) -> Option<String> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let file_name = path.file_name()?.to_str()?;
    let entries =
        folder.read_dir().ok()?.take(1000).filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let names: Vec<String> = entries.collect();
    let similar = nearest(file_name, names.iter().map(String::as_str))?;
    Some(path.with_file_name(similar).display().to_string())
}

fn encoding_issue(error: &std::string::FromUtf8Error) -> Issue {
    let at = error.utf8_error().valid_up_to();
    let before = String::from_utf8_lossy(&error.as_bytes()[..at]);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().map_or(0, |last| last.chars().count()) + 1;
    Issue::error("document.encoding", format!("the text is not UTF-8: invalid sequence at byte {at}"))
        .at(format!("line {line} column {column}"))
        .hint("save the file as UTF-8")
}
