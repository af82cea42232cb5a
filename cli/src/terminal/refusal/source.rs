//! Reads an input file or stdin, with the name that diagnostics show for it.

use std::{io, path::Path};

pub(crate) use kailash_core::format::SourceText;

use crate::terminal::refusal::Refusal;

/// Reads a file, or stdin for `-`.
///
/// # Errors
/// Fails if the file cannot be read, is not UTF-8, or exceeds the size limit for documents.
pub(crate) fn read_source(path: &Path) -> Result<SourceText, Refusal> {
    let (name, read) = if path.as_os_str() == "-" {
        ("<stdin>".to_owned(), SourceText::read(path, io::stdin().lock()))
    } else {
        (path.display().to_string(), SourceText::open(path))
    };

    match read {
        Ok(source) => Ok(SourceText { name, ..source }),
        Err(issue) if issue.code == "io.not_found" && issue.hint.is_none() => {
            let hint = "`kailash new NAME` creates a first workflow; `-` reads from stdin";
            Err(Refusal::in_file(&name, issue.hint(hint)))
        }
        Err(issue) => Err(Refusal::in_file(&name, issue)),
    }
}
