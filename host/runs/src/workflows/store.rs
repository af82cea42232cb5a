//! Stores registered workflows on disk as `NAME/VERSION.json`, and the latest YAML text as `NAME/source.yaml`.
//! Each file is written atomically.

use std::{
    ffi::OsStr,
    fs, io,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, ErrorKind, MAX_DEPTH, Result, Text,
    exec::Timestamp,
    folders::list_paths,
    format::{Syntax, write},
    workflow::{Dialect, Document},
};
use kailash_host_base::{
    files::{open_regular, private_folder, write_atomically},
    unusable_files::UnusableFiles,
};
use kailash_nodes_pipeline::{self as pipeline, FolderSource};

/// The maximum size of a document.
const MAX_BYTES: u64 = 64 << 20;

const SOURCE_FILE: &str = "source.yaml";

/// A folder of workflows.
pub(super) struct WorkflowStore(PathBuf);

/// A version on disk.
pub(super) struct StoredVersion {
    pub(super) file: PathBuf,
    pub(super) name: Text,
    pub(super) number: u32,
    pub(super) registered: Timestamp,
    pub(super) document: Result<Document>,
}

impl WorkflowStore {
    pub(super) fn new(folder: PathBuf) -> Self {
        Self(folder)
    }

    /// Creates the folder if it is missing.
    pub(super) fn create(&self, unusable: &UnusableFiles) {
        if let Err(error) = private_folder(&self.0) {
            unusable.report(&self.0, "no workflow can be registered", error);
        }
    }

    /// Loads every version of every workflow.
    pub(super) fn load_all(&self, unusable: &UnusableFiles) -> Vec<StoredVersion> {
        let list = |folder: &Path| {
            list_entries(folder).unwrap_or_else(|error| {
                if error.kind() != ErrorKind::Missing {
                    unusable.report(folder, "the workflows in it are skipped", error);
                }
                Vec::new()
            })
        };
        let mut versions = Vec::new();
        for folder in list(&self.0).into_iter().filter(|path| path.is_dir()) {
            for file in list(&folder) {
                match load_version(&folder, &file) {
                    Ok(version) => versions.extend(version),
                    Err(error) => unusable.report(&file, "this version is skipped", error),
                }
            }
        }
        versions
    }

    /// Returns the first version number above `newest` that has no file, so that an unreadable file is never
    /// overwritten.
    pub(super) fn next_number(&self, name: &str, newest: u32) -> u32 {
        let mut number = newest + 1;
        while self.path(name, number).exists() {
            number += 1;
        }
        number
    }

    pub(super) fn save(
        &self,
        name: &str,
        number: u32,
        registered: Timestamp,
        document: &Document,
    ) -> Result<()> {
        let text = encode(document)?;
        let path = self.path(name, number);
        if let Some(folder) = path.parent() {
            private_folder(folder)?;
        }
        write_atomically(&path, text.as_bytes())?;
        let at = std::time::UNIX_EPOCH
            + std::time::Duration::from_millis(u64::try_from(registered.unix_millis()).unwrap_or_default());
        let file = fs::File::options().write(true).open(&path);
        file.and_then(|file| file.set_modified(at)).map_err(|error| Error::io(&path, error))
    }

    pub(super) fn remove(&self, name: &str, number: u32) -> Result<()> {
        let path = self.path(name, number);
        fs::remove_file(&path).map_err(|error| Error::io(&path, error))?;
        if let Some(folder) = path.parent()
            && list_entries(folder)?.iter().all(|file| file.ends_with(SOURCE_FILE))
        {
            self.save_source(name, None)?;
            fs::remove_dir(folder).map_err(|error| Error::io(folder, error))?;
        }
        Ok(())
    }

    /// Stores the text of the workflow `name`, or deletes it. The caller has validated `name`.
    pub(super) fn save_source(&self, name: &str, text: Option<&String>) -> Result<()> {
        let folder = self.0.join(name);
        let path = folder.join(SOURCE_FILE);
        match text {
            Some(text) => private_folder(&folder).and_then(|()| write_atomically(&path, text.as_bytes())),
            None if path.exists() => fs::remove_file(&path).map_err(|error| Error::io(&path, error)),
            None => Ok(()),
        }
    }

    pub(super) fn load_source(&self, name: &str) -> Result<String> {
        read_text(&self.0.join(name).join(SOURCE_FILE))
    }

    /// Returns the path of a version. The caller has validated `name`.
    fn path(&self, name: &str, number: u32) -> PathBuf {
        self.0.join(name).join(format!("{number}.json"))
    }
}

/// Returns the JSON of `document`, unless the next start could not read it. Indentation would multiply its size.
fn encode(document: &Document) -> Result<String> {
    let value = write(document, Dialect::Own)?;
    let text = value.to_json()?;
    if text.len() as u64 > MAX_BYTES || value.is_deeper(MAX_DEPTH) {
        let message =
            format!("the stored document would exceed {} MiB or {MAX_DEPTH} levels", MAX_BYTES >> 20);
        return Err(Error::invalid("document.limit", message).with_fixed_limit("move its data into a file"));
    }
    Ok(text)
}

fn load_version(folder: &Path, file: &Path) -> Result<Option<StoredVersion>> {
    let number = file.file_stem().and_then(OsStr::to_str).and_then(|stem| stem.parse().ok());
    let (Some(number), Some(name)) = (number, folder.file_name().and_then(OsStr::to_str)) else {
        return Ok(None);
    };
    let modified = fs::metadata(file).and_then(|metadata| metadata.modified());
    let modified = modified.map_err(|error| Error::io(file, error))?;
    let millis = modified.duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_millis();
    let registered = Timestamp::from_unix_millis(i64::try_from(millis).unwrap_or(i64::MAX));
    Ok(Some(StoredVersion {
        file: file.to_owned(),
        name: name.into(),
        number,
        registered,
        document: read_document(file),
    }))
}

/// Reads the document in `file`, or translates the pipeline in it.
pub(super) fn read_document(file: &Path) -> Result<Document> {
    pipeline::read(&read_text(file)?, Syntax::of_path(file), &FolderSource::beside(file))
        .map_err(|issues| Error::from(issues).at(file.display().to_string()))
}

/// Reads the text of a document, without its byte order mark.
pub(super) fn read_text(file: &Path) -> Result<String> {
    let failed = |error| Error::io(file, error);
    let opened = open_regular(file).map_err(failed)?;
    if opened.metadata().map_err(failed)?.len() > MAX_BYTES {
        return Err(Error::invalid("document.size", "the document is larger than 64 MiB")
            .with_fixed_limit("move its data into a file"));
    }
    let text = io::read_to_string(opened).map_err(failed)?;
    Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
}

pub(super) fn list_entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut listed = list_paths(folder).map_err(|error| Error::io(folder, error))?;
    listed.sort_unstable();
    Ok(listed)
}

#[cfg(test)]
mod tests {
    use kailash_core::{Value, format::document_of, value};

    use super::*;

    #[test]
    fn nesting_neither_inflates_a_stored_document_nor_makes_it_unreadable() {
        let stored = |levels| {
            let item = (0..levels).fold(Value::Null, |inner, _| Value::list(vec![inner]));
            let nodes = value!({"t": {"type": "Template", "config": {"item": item}}});
            encode(&document_of(&value!({"format": "1.0", "name": "deep", "nodes": nodes})).unwrap())
        };
        assert!(stored(100).unwrap().len() < 1000);
        assert_eq!(stored(MAX_DEPTH).unwrap_err().code(), "document.limit");
    }
}
