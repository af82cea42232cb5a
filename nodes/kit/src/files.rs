//! File access helpers: path resolution, path validation and size-limited reads.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

pub use kailash_core::workflow::WorkDir;
use kailash_core::{Error, ErrorKind, Result, Retry};

/// Default size limit for a file that is read at once: 256 MiB.
pub const DEFAULT_MAX_BYTES: u64 = 256 << 20;

/// Maximum size of one line, row or record: 16 MiB.
pub const MAX_RECORD_BYTES: usize = 16 << 20;

const ZIP_MAGIC: &[u8] = b"PK\x03\x04";
/// The container format of Excel 97, and of encrypted workbooks of later versions.
pub const COMPOUND_FILE_MAGIC: &[u8] = &[0xd0, 0xcf, 0x11, 0xe0];

/// Returns Kailash's folder in the user's cache directory. It is relative if the user has no home directory.
pub fn user_cache_folder() -> PathBuf {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    variable("XDG_CACHE_HOME")
        .unwrap_or_else(|| variable("HOME").unwrap_or_default().join(".cache"))
        .join("kailash")
}

/// Creates the parent directories of the file at `path`. Blocks.
pub fn create_parent_dirs(path: &Path) -> Result<()> {
    let Some(directory) = path.parent() else { return Ok(()) };
    std::fs::create_dir_all(directory).map_err(|error| Error::io(directory, error))
}

/// Opens the file at `path` for reading. Blocks.
pub fn open(path: &Path) -> Result<File> {
    let file = File::open(path).map_err(|error| Error::io(path, error))?;
    let metadata = file.metadata().map_err(|error| Error::io(path, error))?;
    if metadata.is_dir() {
        return Err(Error::io(path, std::io::ErrorKind::IsADirectory.into())
            .with_hint("name a file, or list the directory with DirectoryReader"));
    }
    Ok(file)
}

/// Returns whether a file that starts with these four bytes may be a workbook.
pub fn is_workbook(head: &[u8]) -> bool {
    head == ZIP_MAGIC || head == COMPOUND_FILE_MAGIC
}

/// Returns whether the magic bytes of the file at `path` indicate gzip, zstd or a workbook. Blocks.
pub fn is_compressed(path: &Path) -> Result<bool> {
    let mut head = Vec::new();
    open(path)?.take(4).read_to_end(&mut head).map_err(|error| Error::io(path, error))?;
    Ok(head.starts_with(&[0x1f, 0x8b]) || head == [0x28, 0xb5, 0x2f, 0xfd] || is_workbook(&head))
}

/// Opens the file at `path` to be read at once, and rejects it if it exceeds `max_bytes`. Blocks.
pub fn open_bounded(path: &Path, max_bytes: u64) -> Result<File> {
    let file = open(path)?;
    let metadata = file.metadata().map_err(|error| Error::io(path, error))?;
    if metadata.len() > max_bytes { Err(too_large(path, max_bytes)) } else { Ok(file) }
}

/// Reads the file at `path`, and rejects it if it exceeds `max_bytes`. Blocks.
pub fn read(path: &Path, max_bytes: u64) -> Result<Vec<u8>> {
    let file = open_bounded(path, max_bytes)?;
    let size = file.metadata().map_err(|error| Error::io(path, error))?.len();
    let mut content = Vec::with_capacity(usize::try_from(size).unwrap_or(0).saturating_add(1));
    // The size of a pipe or device is unknown until it is read.
    let mut bounded = file.take(max_bytes.saturating_add(1));
    bounded.read_to_end(&mut content).map_err(|error| Error::io(path, error))?;
    if content.len() as u64 > max_bytes { Err(too_large(path, max_bytes)) } else { Ok(content) }
}

fn too_large(path: &Path, max_bytes: u64) -> Error {
    let message = format!("{} is larger than {max_bytes} bytes", path.display());
    Error::new(ErrorKind::Limit, "file.too_large", message)
        .with_retry(Retry::Never)
        .with_hint("connect the output as a stream, or raise `max_bytes`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_relative_paths_resolve_against_the_working_directory() {
        let dir = WorkDir("/srv/flows".into());
        assert_eq!(dir.resolve("in.csv"), PathBuf::from("/srv/flows/in.csv"));
        assert_eq!(dir.resolve("/tmp/in.csv"), PathBuf::from("/tmp/in.csv"));
        assert_eq!(WorkDir::default().resolve("in.csv"), PathBuf::from("in.csv"));
    }

    #[test]
    fn checked_rejects_an_empty_path_and_nul() {
        for path in ["", "a\0b"] {
            assert_eq!(WorkDir::default().checked(path).unwrap_err().code(), "file.path");
        }
    }

    #[test]
    fn open_reports_a_directory_and_a_missing_file() {
        let error = open("/".as_ref()).unwrap_err();
        assert_eq!(error.code(), "io.is_directory");
        let error = open("/no/such/file".as_ref()).unwrap_err();
        assert_eq!(error.code(), "io.not_found");
        assert!(error.message().contains("/no/such/file"));
    }

    #[test]
    fn read_of_an_endless_device_stops_at_the_limit() {
        let error = read("/dev/zero".as_ref(), 1000).unwrap_err();
        assert_eq!((error.code(), error.kind()), ("file.too_large", ErrorKind::Limit));
    }

    #[test]
    fn policy_applies_to_the_resolved_path_of_a_non_utf_8_name() {
        use std::{ffi::OsStr, os::unix::ffi::OsStrExt};

        use crate::policy::{FileAccess, NodePolicy, PolicySettings};
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &[u8]| dir.path().join(OsStr::from_bytes(name));
        std::fs::create_dir(path(b"in")).unwrap();
        std::fs::write(path(b"secret"), "x").unwrap();
        std::os::unix::fs::symlink(path(b"secret"), path(b"in/link\xe4")).unwrap();
        let mut settings = PolicySettings::default();
        settings.write.push(path(b"in"));
        let access =
            FileAccess { dir: WorkDir(dir.path().into()), policy: NodePolicy::new(&settings, None).unwrap() };
        assert_eq!(access.writable("in/M\u{10fee4}rz").unwrap(), path(b"in/M\xe4rz"));
        for outside in ["in/link\u{10fee4}", "in\u{10fee4}/a"] {
            assert_eq!(access.readable(outside).unwrap_err().code(), "policy.file");
        }
    }
}
