//! Finds the pipelines that another one extends, calls or composes.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result, Text, Value};

use crate::limit_error;

/// The maximum size of an included file.
const MAX_FILE_BYTES: u64 = 16 << 20;
/// The maximum length of the name of a pipeline or a stage.
const MAX_NAME_BYTES: usize = 128;

/// A collection of pipelines by name.
pub trait PipelineSource: Send + Sync {
    /// Returns the pipeline `name`, or `None` if there is none. `version` is the version that the caller names.
    ///
    /// # Errors
    /// The pipeline exists, but cannot be read.
    fn find(&self, name: &str, version: Option<&str>) -> Result<Option<Value>>;
}

/// Pipelines by `NAME`, or by `NAME@VERSION`, which takes precedence.
pub type Includes = BTreeMap<Text, Value>;

impl PipelineSource for Includes {
    fn find(&self, name: &str, version: Option<&str>) -> Result<Option<Value>> {
        let exact = version.and_then(|version| self.get(format!("{name}@{version}").as_str()));
        Ok(exact.or_else(|| self.get(name)).cloned())
    }
}

/// The files `pipelines/NAME.pipeline.json` and `NAME.pipeline.json` of one folder. All versions name the same file.
#[derive(Clone, Debug)]
pub struct FolderSource {
    folder: PathBuf,
}

impl FolderSource {
    /// Returns the source for `folder`.
    #[must_use]
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self { folder: folder.into() }
    }

    /// Returns the source for the folder that contains `file`.
    #[must_use]
    pub fn beside(file: &Path) -> Self {
        Self::new(file.parent().unwrap_or(Path::new("")))
    }
}

impl PipelineSource for FolderSource {
    fn find(&self, name: &str, _: Option<&str>) -> Result<Option<Value>> {
        check_name("pipeline", name)?;
        let file = format!("{name}.pipeline.json");
        let candidates = [self.folder.join("pipelines").join(&file), self.folder.join(&file)];
        // Opening a pipe or a device could block.
        let is_regular = |path: &&PathBuf| fs::metadata(path).is_ok_and(|metadata| metadata.is_file());
        candidates.iter().find(is_regular).map(|path| read_file(path)).transpose()
    }
}

fn read_file(path: &Path) -> Result<Value> {
    let mut text = String::new();
    let length = File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_string(&mut text))
        .map_err(|error| Error::io(path, error))?;
    if length as u64 > MAX_FILE_BYTES {
        return Err(limit_error(format!("`{}` is larger than {} MiB", path.display(), MAX_FILE_BYTES >> 20)));
    }
    Value::from_json(text.trim_start_matches('\u{feff}'))
        .map_err(|error| Error::invalid("pipeline.invalid", format!("{}: {error}", path.display())))
}

/// Checks that the name of a pipeline or a stage cannot be mistaken for a path.
pub(crate) fn check_name(subject: &str, name: &str) -> Result<()> {
    let is_forbidden = |character: char| character.is_control() || matches!(character, '/' | '\\');
    let has_drive = name.as_bytes().get(1) == Some(&b':');
    if (1..=MAX_NAME_BYTES).contains(&name.len())
        && !name.starts_with('.')
        && !has_drive
        && !name.contains(is_forbidden)
    {
        return Ok(());
    }
    let shown: String = name.escape_debug().take(MAX_NAME_BYTES).collect();
    Err(Error::invalid("pipeline.name", format!("a {subject} cannot be called `{shown}`")).with_hint(
        format!("use 1 to {MAX_NAME_BYTES} bytes without slashes, control characters or a leading dot"),
    ))
}
