//! Finds the files of cases that the arguments name, and the document of each.

use std::path::{Path, PathBuf};

use kailash_core::{Error, validate::Issue};

use crate::terminal::refusal::Refusal;

const CASES_SUFFIXES: [&str; 2] = [".test.yaml", ".test.yml"];
const DOCUMENT_EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];
/// Folders of build output and dependencies, which a search leaves out like hidden ones.
const IGNORED_FOLDERS: [&str; 2] = ["target", "node_modules"];

/// A file of cases.
pub(super) struct CasesPath {
    pub(super) cases: PathBuf,
    /// The document, if an argument named it.
    document: Option<PathBuf>,
}

impl CasesPath {
    /// Returns the path of the document: the one that the file names, or else the one beside it.
    pub(super) fn document(&self, named: Option<&Path>) -> Result<PathBuf, Refusal> {
        if let Some(path) =
            named.map(|named| self.cases.with_file_name(named)).or_else(|| self.document.clone())
        {
            return Ok(path);
        }
        let stem = cases_stem(&self.cases).unwrap_or_default();
        let beside =
            DOCUMENT_EXTENSIONS.map(|extension| self.cases.with_file_name(format!("{stem}.{extension}")));
        beside.into_iter().find(|path| path.is_file()).ok_or_else(|| {
            let issue =
                Issue::error("test.file", format!("there is no document `{stem}.yaml` beside the cases"));
            Refusal::in_file(&self.cases.display().to_string(), issue.hint("name it with `workflow: FILE`"))
        })
    }
}

/// Returns the files of cases for `arguments`. Each argument must lead to at least one.
pub(super) fn find(arguments: &[PathBuf]) -> Result<Vec<CasesPath>, Refusal> {
    let mut found: Vec<CasesPath> = Vec::new();
    for argument in arguments {
        let metadata = argument.metadata().map_err(|error| Error::io(argument, error))?;
        let mut files = Vec::new();
        let mut document = None;
        let mut expected = "NAME.test.yaml".to_owned();
        if metadata.is_dir() {
            search(argument, &mut files)?;
        } else if cases_stem(argument).is_some() {
            files.push(argument.clone());
        } else {
            let beside = CASES_SUFFIXES.map(|suffix| argument.with_extension(&suffix[1..]));
            expected = beside[0].display().to_string();
            files.extend(beside.into_iter().filter(|path| path.is_file()));
            document = Some(argument.clone());
        }
        if files.is_empty() {
            let issue =
                Issue::error("test.none", format!("there are no test cases for `{}`", argument.display()));
            let hint = format!("write them to `{expected}`; `kailash test --help` has an example");
            return Err(Refusal::from_issue(issue.hint(hint)));
        }
        files.sort();
        for file in files {
            let cases = file.strip_prefix(".").unwrap_or(&file).to_owned();
            if found.iter().all(|earlier| earlier.cases != cases) {
                found.push(CasesPath { cases, document: document.clone() });
            }
        }
    }
    Ok(found)
}

/// Adds the files of cases in and below `folder`. Links to folders are not followed, because they may form a loop.
fn search(folder: &Path, files: &mut Vec<PathBuf>) -> Result<(), Error> {
    let unreadable = |error| Error::io(folder, error);
    for entry in folder.read_dir().map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        let name = entry.file_name();
        let path = entry.path();
        if name.as_encoded_bytes().starts_with(b".") || IGNORED_FOLDERS.iter().any(|ignored| name == *ignored)
        {
            continue;
        }
        if entry.file_type().map_err(unreadable)?.is_dir() {
            search(&path, files)?;
        } else if cases_stem(&path).is_some() {
            files.push(path);
        }
    }
    Ok(())
}

/// Returns `NAME` for `NAME.test.yaml`.
fn cases_stem(path: &Path) -> Option<&str> {
    let name = path.file_name()?.to_str()?;
    CASES_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix))
}
