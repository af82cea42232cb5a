//! The record format of a Raft log entry: a version byte, then MessagePack.

use bytes::{BufMut, Bytes, BytesMut};
use kailash_core::{Error, ErrorKind, Result, Retry};

use crate::coordination::raft::Entry;

/// The version of the record format.
const FORMAT_VERSION: u8 = 1;
/// The initial capacity of a record buffer, in bytes. Most records fit.
const INITIAL_CAPACITY: usize = 512;

/// Encodes `entry` as a record.
///
/// # Errors
/// Kind `Internal` if the entry cannot be encoded.
pub(super) fn encode(entry: &Entry) -> Result<Bytes> {
    let mut bytes = BytesMut::with_capacity(INITIAL_CAPACITY).writer();
    bytes.get_mut().put_u8(FORMAT_VERSION);
    rmp_serde::encode::write(&mut bytes, entry)
        .map_err(|error| Error::internal(format!("cannot encode a Raft log entry: {error}")))?;
    Ok(bytes.into_inner().freeze())
}

/// Decodes the entry in `record`.
///
/// # Errors
/// Code `format.newer` for a record of a later version; kind `Internal`, code `log.damaged`, for an invalid record.
pub(super) fn decode(record: &[u8]) -> Result<Entry> {
    match record.split_first() {
        Some((&FORMAT_VERSION, bytes)) => {
            rmp_serde::from_slice(bytes).map_err(|error| damaged(&error.to_string()))
        }
        Some((&version, _)) if version > FORMAT_VERSION => {
            let message = format!(
                "a Raft log entry has format version {version}, which is newer than {FORMAT_VERSION}"
            );
            Err(Error::invalid("format.newer", message).with_hint("use a newer Kailash"))
        }
        _ => Err(damaged("it has no valid format version")),
    }
}

fn damaged(reason: &str) -> Error {
    let message = format!("cannot decode a Raft log entry: {reason}");
    Error::new(ErrorKind::Internal, "log.damaged", message).with_retry(Retry::Never)
}
