//! Checksummed state files that are replaced atomically.

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

use kailash_core::{Error, Result, folders::sync_folder};
use serde::{Serialize, de::DeserializeOwned};

/// Writes `state` to a temporary file in `folder`, then renames that file to `name`. The caller must not run two writes
/// concurrently. Blocks until the file is on disk.
///
/// # Errors
/// A storage failure. The previous file stays intact.
pub fn write<S: Serialize>(folder: &Path, name: &str, state: &S) -> Result<()> {
    let path = folder.join(name);
    let temp_path = folder.join(format!("{name}.new"));
    let state = rmp_serde::to_vec_named(state)
        .map_err(|error| Error::internal(format!("cannot encode the state `{name}`: {error}")))?;
    let write_atomically = || -> io::Result<()> {
        let mut file = File::create(&temp_path)?;
        file.write_all(&crc32fast::hash(&state).to_le_bytes())?;
        file.write_all(&state)?;
        file.sync_all()?;
        fs::rename(&temp_path, &path)?;
        sync_folder(folder)
    };
    write_atomically().map_err(|error| {
        // On a full disk, a partial file must not occupy the remaining space.
        fs::remove_file(&temp_path).ok();
        Error::io(&path, error)
    })
}

/// Reads the file `name` in `folder` and converts its state with `restore`. Returns `None` if the file is missing or
/// damaged. Renames a damaged file to `*.damaged` and logs a warning. Blocks.
///
/// # Errors
/// A storage failure.
pub fn read<S: DeserializeOwned, T, E: Display>(
    folder: &Path,
    name: &str,
    restore: impl FnOnce(S) -> Result<T, E>,
) -> Result<Option<T>> {
    let path = folder.join(name);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::io(&path, error)),
    };
    let restored = decode(&bytes).and_then(|state| restore(state).map_err(|error| error.to_string()));
    let reason = match restored {
        Ok(state) => return Ok(Some(state)),
        Err(reason) => reason,
    };
    let damaged_path = folder.join(format!("{name}.damaged"));
    fs::rename(&path, &damaged_path).map_err(|error| Error::io(&path, error))?;
    tracing::warn!(target: "kailash_edge::kept", path = %damaged_path.display(), %reason, "a saved state is damaged: it was renamed, and the state starts empty");
    Ok(None)
}

fn decode<S: DeserializeOwned>(bytes: &[u8]) -> Result<S, String> {
    let (checksum, state) = bytes.split_first_chunk::<4>().ok_or("the file is truncated")?;
    if u32::from_le_bytes(*checksum) != crc32fast::hash(state) {
        return Err("checksum mismatch".to_owned());
    }
    rmp_serde::from_slice(state).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(folder: &Path) -> Option<u64> {
        read(folder, "state", |number: u64| if number > 0 { Ok(number) } else { Err("nothing") }).unwrap()
    }

    #[test]
    fn damaged_file_is_renamed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("state");
        let damaged_path = folder.path().join("state.damaged");
        assert_eq!(load(folder.path()), None);
        write(folder.path(), "state", &7_u64).unwrap();
        assert_eq!(load(folder.path()), Some(7));
        let mut bytes = fs::read(&path).unwrap();
        bytes[4] ^= 1;
        for damaged in [bytes, Vec::new()] {
            fs::write(&path, damaged).unwrap();
            assert_eq!(load(folder.path()), None);
            assert!(!path.exists() && damaged_path.exists());
        }
        write(folder.path(), "state", &0_u64).unwrap();
        assert_eq!(load(folder.path()), None, "the file is intact, but `restore` rejects its state");
    }

    #[test]
    fn failed_write_leaves_no_temporary_file() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("state")).unwrap();
        write(folder.path(), "state", &7_u64).unwrap_err();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
