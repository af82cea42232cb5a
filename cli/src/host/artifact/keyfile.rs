//! The file that holds a secret signing key.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use kailash_core::{Error, Result};
use kailash_host_base::artifacts::SigningKey;

use super::download::exists_error;

const MAX_FILE_BYTES: u64 = 1024;

/// Creates a key in a new file that only its owner can read.
pub(super) fn create(path: &Path) -> Result<SigningKey> {
    let text = SigningKey::generate_text()?;
    let mut file = match File::options().write(true).create_new(true).mode(0o600).open(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Err(exists_error(path)),
        opened => opened.map_err(|error| Error::io(path, error))?,
    };
    if let Err(error) = file.write_all(text.as_bytes()).and_then(|()| file.sync_all()) {
        // An incomplete file would block the next attempt.
        drop(fs::remove_file(path));
        return Err(Error::io(path, error));
    }
    text.parse()
}

pub(crate) fn read(path: &Path) -> Result<SigningKey> {
    let mut text = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut text));
    read.map_err(|error| Error::io(path, error))?;
    String::from_utf8_lossy(&text).parse().map_err(|error: Error| error.at(path.display().to_string()))
}
