//! Helpers for the data folder: private folders, atomic file writes and random identifiers.

use std::{fmt::Write as _, io::Write as _, path::Path};

use kailash_core::{Error, Result, folders::readable_paths, log::create_private_folder};
use kailash_nodes_kit::atomic::AtomicFile;

/// The entries of a data folder that earlier releases created with the default mode.
const FORMERLY_OPEN: [&str; 10] = [
    "compiled",
    "datasets",
    "flows",
    "models",
    "models.sqlite",
    "models.sqlite-shm",
    "models.sqlite-wal",
    "resources",
    "warming",
    "workflows",
];

/// Creates the folder if it is missing, accessible only to its owner.
///
/// # Errors
/// The folder cannot be created.
pub fn private_folder(folder: &Path) -> Result<()> {
    create_private_folder(folder).map_err(|error| Error::io(folder, error))
}

/// Creates an empty file that only its owner can access, and fails if it exists.
pub fn create_private(path: &Path) -> std::io::Result<std::fs::File> {
    let mut options = std::fs::OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create_new(true).open(path)
}

/// Opens a regular file. Opening a pipe would block forever, and a device may have no end.
pub fn open_regular(path: &Path) -> std::io::Result<std::fs::File> {
    match std::fs::metadata(path)? {
        file if file.is_file() => std::fs::File::open(path),
        file if file.is_dir() => Err(std::io::ErrorKind::IsADirectory.into()),
        _ => Err(std::io::Error::new(std::io::ErrorKind::InvalidData, "not a regular file")),
    }
}

/// Deletes the file at `path`. A missing file is no error.
pub fn remove_if_present(path: &Path) -> std::io::Result<()> {
    std::fs::remove_file(path)
        .or_else(|error| if error.kind() == std::io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Makes a data folder that existed before the host private, or else its entries: a volume may have another owner.
/// Blocks.
pub fn restrict_data_folder(data: &Path) {
    if restrict_to_owner(data).is_ok() {
        return;
    }
    // In a shared folder, anyone can plant a link to another file of this user.
    for path in
        FORMERLY_OPEN.map(|name| data.join(name)).iter().filter(|path| path.exists() && !path.is_symlink())
    {
        if let Err(error) = restrict_to_owner(path) {
            tracing::warn!(
                target: "kailash::host::files",
                path = %path.display(),
                %error,
                "cannot make data private, so other users may read it"
            );
        }
    }
}

/// Makes a file or folder accessible only to its owner. Blocks.
pub(crate) fn restrict_to_owner(path: &Path) -> std::io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    const STICKY: u32 = 0o1000;
    const GROUP_AND_OTHERS: u32 = 0o077;
    match std::fs::metadata(path)?.permissions().mode() {
        mode if mode & GROUP_AND_OTHERS == 0 => Ok(()),
        mode if mode & STICKY != 0 => Err(std::io::Error::other("it is a shared folder, like /tmp")),
        mode => std::fs::set_permissions(path, PermissionsExt::from_mode(mode & !GROUP_AND_OTHERS)),
    }
}

/// Writes a file atomically, accessible only to its owner. Blocks.
pub fn write_atomically(path: &Path, content: &[u8]) -> Result<()> {
    let mut file = AtomicFile::private(path)?;
    file.write_all(content).map_err(|error| Error::io(path, error))?;
    file.commit()
}

/// Removes the temporary files that [`write_atomically`] left in the data folder when a process was killed. Blocks.
pub fn remove_abandoned_files(data: &Path) {
    AtomicFile::remove_abandoned(data);
    for name in ["workflows", "flows"] {
        for folder in readable_paths(&data.join(name)) {
            AtomicFile::remove_abandoned(&folder);
        }
    }
}

/// Returns `N` bytes from the system's random number generator, in hex.
///
/// # Errors
/// The system provides no random numbers.
pub fn random_hex<const N: usize>() -> Result<String> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|error| Error::internal(format!("cannot get random bytes: {error}")))?;
    let mut hex = String::with_capacity(2 * N);
    for byte in bytes {
        write!(hex, "{byte:02x}").map_err(|error| Error::internal(error.to_string()))?;
    }
    Ok(hex)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn data_folder_becomes_private_unless_it_is_shared() {
        use std::os::unix::fs::PermissionsExt;
        let data = tempfile::tempdir().unwrap();
        for (before, after) in [(0o755, 0o700), (0o1777, 0o1777)] {
            fs::set_permissions(data.path(), PermissionsExt::from_mode(before)).unwrap();
            assert_eq!(restrict_to_owner(data.path()).is_ok(), after == 0o700);
            assert_eq!(fs::metadata(data.path()).unwrap().permissions().mode() & 0o7777, after);
        }
    }

    #[test]
    fn abandoned_files_are_removed_from_all_folders_with_atomic_writes() {
        let data = tempfile::tempdir().unwrap();
        let folders = ["", "workflows/a", "flows/b"].map(|folder| data.path().join(folder));
        for folder in &folders {
            fs::create_dir_all(folder).unwrap();
            write_atomically(&folder.join("kept.json"), b"{}").unwrap();
            fs::write(folder.join(".kailash-Ab12Cd34Ef56Gh78Ij90.tmp"), "{").unwrap();
        }
        remove_abandoned_files(data.path());
        for folder in &folders {
            assert!(
                folder.join("kept.json").exists()
                    && !folder.join(".kailash-Ab12Cd34Ef56Gh78Ij90.tmp").exists()
            );
        }
    }
}
