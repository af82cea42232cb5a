//! What a caller asks a hub for, and the rules for its names.

use std::path::Path;

use kailash_core::{Error, Result};

use super::{
    checksum::is_hex,
    split::{SplitName, whole_name},
};

const MAX_NAME_BYTES: usize = 512;
/// The number of characters of an invalid name that its error quotes.
const MAX_QUOTED_CHARS: usize = 80;

/// A file in a repository of a Hugging Face hub.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ModelDownload {
    /// The repository, as `OWNER/NAME`.
    pub repository: String,
    /// The path of the file in the repository.
    pub file: String,
    /// A branch, tag or commit. The default is `main`.
    pub revision: String,
    /// The name in the cache. The default is the name of the file without its folder and extension.
    pub name: Option<String>,
    /// The SHA-256 checksum that the file must have, in hexadecimal. The default is to trust the hub's checksum.
    pub sha256: Option<String>,
}

/// How far a download is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DownloadProgress {
    /// The bytes that have arrived, including those of an earlier attempt. It decreases if the download restarts.
    pub received_bytes: u64,
    /// The size of the file.
    pub total_bytes: u64,
}

impl ModelDownload {
    /// Names `file` on the branch `main` of `repository`.
    #[must_use]
    pub fn new(repository: impl Into<String>, file: impl Into<String>) -> Self {
        Self {
            repository: repository.into(),
            file: file.into(),
            revision: "main".into(),
            name: None,
            sha256: None,
        }
    }

    pub(super) fn validate(&self) -> Result<()> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
        if !self.repository.chars().all(is_allowed) || self.repository.matches('/').count() > 1 {
            return Err(invalid_name("repository", &self.repository)
                .with_hint("write it as OWNER/NAME, with letters, digits, `-`, `_` and `.`"));
        }
        check_name("repository", &self.repository)?;
        check_name("file", &self.file)?;
        check_name("revision", &self.revision)?;
        check_name("model name", &self.cached_name())?;
        match &self.sha256 {
            Some(sha256) if !is_hex(sha256, 64) => Err(invalid_name("SHA-256 checksum", sha256)
                .with_hint("use the 64 digits that `sha256sum` prints")),
            _ => Ok(()),
        }
    }

    pub(super) fn cached_name(&self) -> String {
        self.name.clone().unwrap_or_else(|| default_name(Path::new(&self.file)))
    }

    /// Returns the requests for the other parts, if this is the first part of a split GGUF model.
    pub(super) fn later_parts(&self) -> Vec<Self> {
        let split =
            SplitName::parse(&self.file).filter(|split| split.number == 1 && self.file.ends_with(".gguf"));
        let Some(split) = split else { return Vec::new() };
        let name = self.cached_name();
        let cached = SplitName { model: whole_name(&name), ..split };
        let part =
            |(file, number)| Self { file, name: Some(cached.stem(number)), sha256: None, ..self.clone() };
        split.files().zip(1..).skip(1).map(part).collect()
    }

    /// Identifies the file on any hub, so that a change of mirror keeps the cache valid.
    pub(super) fn origin(&self) -> String {
        format!("{}@{}:{}", self.repository, self.revision, self.file)
    }
}

pub(super) fn default_name(file: &Path) -> String {
    file.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

/// Checks that `name` is a plain relative path, which is safe in a URL and on a terminal.
pub(super) fn check_name(role: &str, name: &str) -> Result<()> {
    let is_valid = name.len() <= MAX_NAME_BYTES
        && !name.contains(|c: char| c.is_control() || c == '\\')
        && name.split('/').all(|segment| !matches!(segment, "" | "." | ".."));
    if is_valid {
        return Ok(());
    }
    Err(invalid_name(role, name).with_hint(format!(
        "use 1 to {MAX_NAME_BYTES} bytes without control characters or `\\`; no part between slashes may be empty, \
         `.` or `..`"
    )))
}

fn invalid_name(role: &str, name: &str) -> Error {
    let quoted: String = name.chars().take(MAX_QUOTED_CHARS).flat_map(char::escape_debug).collect();
    Error::invalid("model_file.name", format!("`{quoted}` is not a valid {role}"))
}
