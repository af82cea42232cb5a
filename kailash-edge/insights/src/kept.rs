//! States in files: each with a checksum, and whole or as it was before.

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

use kailash_core::{Error, Result};
use serde::{Serialize, de::DeserializeOwned};

/// Writes `state` into `folder` under `name`: beside what is there, then in its place. One at a time. Blocks until it is
/// on the disk.
///
/// # Errors
/// Failing storage; what was there stays.
pub(crate) fn write<S: Serialize>(folder: &Path, name: &str, state: &S) -> Result<()> {
    let (path, beside) = (folder.join(name), folder.join(format!("{name}.new")));
    let state = rmp_serde::to_vec_named(state)
        .map_err(|error| Error::internal(format!("the state `{name}` cannot be written: {error}")))?;
    let written = || -> io::Result<()> {
        let mut file = File::create(&beside)?;
        file.write_all(&crc32fast::hash(&state).to_le_bytes())?;
        file.write_all(&state)?;
        file.sync_all()?;
        fs::rename(&beside, &path)?;
        File::open(folder)?.sync_all()
    };
    written().map_err(|error| {
        // Where the disk is full, half a state must not take the rest of it.
        fs::remove_file(&beside).ok();
        Error::io(&path, error)
    })
}

/// What `restore` makes of the state in `folder` under `name`; `None` if there is none. One that is damaged is put aside,
/// and told. Blocks.
///
/// # Errors
/// Storage that cannot be read.
pub(crate) fn read<S: DeserializeOwned, T, E: Display>(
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
    let damage = match restored {
        Ok(state) => return Ok(Some(state)),
        Err(damage) => damage,
    };
    let aside = folder.join(format!("{name}.damaged"));
    fs::rename(&path, &aside).map_err(|error| Error::io(&path, error))?;
    tracing::warn!(target: "kailash_edge::kept", file = %aside.display(), %damage, "a saved state is damaged: it was renamed, and the state starts empty");
    Ok(None)
}

fn decode<S: DeserializeOwned>(bytes: &[u8]) -> Result<S, String> {
    let (sum, state) = bytes.split_first_chunk::<4>().ok_or("it ends too early")?;
    if u32::from_le_bytes(*sum) != crc32fast::hash(state) {
        return Err("its checksum is wrong".to_owned());
    }
    rmp_serde::from_slice(state).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(folder: &Path) -> Option<u64> {
        read(folder, "state", |number: u64| if number > 0 { Ok(number) } else { Err("nothing") }).unwrap()
    }

    #[test]
    fn a_damaged_state_is_put_aside() {
        let folder = tempfile::tempdir().unwrap();
        let (path, aside) = (folder.path().join("state"), folder.path().join("state.damaged"));
        assert_eq!(known(folder.path()), None);
        write(folder.path(), "state", &7_u64).unwrap();
        assert_eq!(known(folder.path()), Some(7));
        let mut bytes = fs::read(&path).unwrap();
        bytes[4] ^= 1;
        for damaged in [bytes, Vec::new()] {
            fs::write(&path, damaged).unwrap();
            assert_eq!(known(folder.path()), None);
            assert!(!path.exists() && aside.exists());
        }
        write(folder.path(), "state", &0_u64).unwrap();
        assert_eq!(known(folder.path()), None, "it is whole, but nothing can be made of it");
    }

    #[test]
    fn a_state_that_cannot_be_written_leaves_nothing_behind() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("state")).unwrap();
        write(folder.path(), "state", &7_u64).unwrap_err();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
