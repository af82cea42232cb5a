//! `FILE.sig`: the signature of a file that travels outside a host, such as an archive of the program.

use std::{
    fs,
    io::{BufReader, Read},
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, Result,
    artifact::{ArtifactHash, ArtifactSignature},
};
use kailash_host_base::{artifacts::SigningKey, files::open_regular};
use serde_json::json;

pub(crate) const EXTENSION: &str = "sig";
pub(crate) const MAX_BYTES: u64 = 4096;

const HINT: &str = "download the `.sig` file with the archive; `kailash artifact sign` creates one";

/// Signs `file`, and returns the path of the signature.
pub(super) fn create(file: &Path, key: &SigningKey) -> Result<PathBuf> {
    let (hash, len) =
        open_regular(file).and_then(ArtifactHash::of_reader).map_err(|error| Error::io(file, error))?;
    let path = file.with_added_extension(EXTENSION);
    fs::write(&path, format!("{}\n", json!(key.sign(&hash, len))))
        .map_err(|error| Error::io(&path, error))?;
    Ok(path)
}

/// Returns the unchecked signature of `file`.
pub(crate) fn read(file: &Path) -> Result<ArtifactSignature> {
    let path = file.with_added_extension(EXTENSION);
    parse(open_regular(&path).map_err(|error| Error::io(&path, error).with_hint(HINT))?)
}

pub(crate) fn parse(content: impl Read) -> Result<ArtifactSignature> {
    serde_json::from_reader(BufReader::new(content.take(MAX_BYTES))).map_err(|error| {
        Error::invalid("upgrade.archive", format!("the `.sig` file holds no signature: {error}"))
            .with_hint(HINT)
    })
}

/// Replaces the hint of a failed check, which speaks of uploads.
pub(crate) fn explain(error: Error) -> Error {
    error.with_hint("the archive is damaged or from another publisher: download it and its `.sig` again, and compare the key")
}
