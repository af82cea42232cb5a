//! The text of an input file, with the name that diagnostics show for it.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use kailash_core::{
    Error,
    format::{MAX_TEXT, Position, Syntax, locate},
    nearest,
    validate::Issue,
};

use crate::terminal::refusal::Refusal;

/// The text of a file or of stdin.
#[derive(Debug)]
pub(crate) struct SourceText {
    /// The file path as passed by the user, or `<stdin>`.
    pub(crate) name: String,
    /// The text.
    pub(crate) text: String,
    /// The syntax of the text.
    pub(crate) syntax: Syntax,
}

impl SourceText {
    /// Reads a file, or stdin for `-`.
    ///
    /// # Errors
    /// Fails if the file cannot be read, is not UTF-8, or exceeds the size limit for documents.
    pub(crate) fn read(path: &Path) -> Result<Self, Refusal> {
        let stdin = path.as_os_str() == "-";
        let name = if stdin { "<stdin>".to_owned() } else { path.display().to_string() };
        let read =
            if stdin { read_bounded(io::stdin().lock()) } else { File::open(path).and_then(read_bounded) };
        let bytes = read.map_err(|error| Refusal::in_file(&name, unreadable_issue(path, error)))?;
        if bytes.len() > MAX_TEXT {
            let message = format!("the file is larger than {} MiB, which is a fixed limit", MAX_TEXT >> 20);
            return Err(Refusal::in_file(&name, Issue::error("document.limit", message)));
        }
        let text =
            String::from_utf8(bytes).map_err(|error| Refusal::in_file(&name, encoding_issue(&error)))?;
        let text = match text.strip_prefix('\u{feff}') {
            Some(rest) => rest.to_owned(),
            None => text,
        };
        let syntax = match stdin || path.extension().is_none() {
            true if !text.trim_start().starts_with(['{', '[']) => Syntax::Yaml,
            true => Syntax::Json,
            false => Syntax::of_path(path),
        };
        Ok(Self { name, text, syntax })
    }

    /// Returns the position of `place` in the text.
    pub(crate) fn position(&self, place: &str) -> Option<Position> {
        locate(&self.text, self.syntax, place)
    }

    /// Returns line `number`, counted from 1.
    pub(crate) fn line(&self, number: usize) -> Option<&str> {
        self.text.lines().nth(number.checked_sub(1)?)
    }
}

fn read_bounded(reader: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(MAX_TEXT as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn unreadable_issue(path: &Path, error: io::Error) -> Issue {
    let description = error.to_string();
    let reason = description.split(" (os error").next().unwrap_or(&description).to_lowercase();
    let missing = error.kind() == io::ErrorKind::NotFound;
    let io_error = Error::io(path, error);
    let issue = Issue::error(io_error.code(), format!("cannot read `{}`: {reason}", path.display()));
    match missing.then(|| similar_file_name(path)).flatten() {
        Some(similar) => issue.hint(format!("did you mean `{similar}`?")),
        None if missing => issue.hint("`kailash new NAME` creates a first workflow; `-` reads from stdin"),
        None => issue,
    }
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
