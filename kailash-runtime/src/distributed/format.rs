//! The format version that prefixes every message between drivers and workers.
//!
//! ```text
//! major   minor   MessagePack, with field names
//! 2 bytes 2 bytes
//! ```
//! A process reads its own major version and the previous one, and rejects later ones. A worker replies in the major
//! version of the task, so that a driver of the previous release can read the reply.

#[cfg(feature = "testing")]
use std::sync::atomic::{AtomicI32, Ordering};

use kailash_core::{Error, ErrorKind, FormatVersion, Result};
use serde::{Serialize, de::DeserializeOwned};

/// Version 1.1 adds the parent span to a task and the format version to the worker info.
const FORMAT: FormatVersion = FormatVersion::new(1, 1);

/// The offset that tests add to the major version of this process.
#[cfg(feature = "testing")]
static MAJOR_OFFSET: AtomicI32 = AtomicI32::new(0);

/// Makes this process read and write the format `major_offset` major versions later, or earlier if the offset is
/// negative.
#[cfg(feature = "testing")]
pub fn override_format(major_offset: i32) {
    MAJOR_OFFSET.store(major_offset, Ordering::Relaxed);
}

/// Returns the format version of this process.
pub(super) fn current_format() -> FormatVersion {
    #[cfg(feature = "testing")]
    if let Ok(major) = u16::try_from(i32::from(FORMAT.major) + MAJOR_OFFSET.load(Ordering::Relaxed)) {
        return FormatVersion { major, ..FORMAT };
    }
    FORMAT
}

/// Encodes a message in the current format.
pub(super) fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>> {
    encode_for(current_format(), message)
}

/// Encodes a message for a peer that wrote in `format`.
pub(super) fn encode_for<T: Serialize>(format: FormatVersion, message: &T) -> Result<Vec<u8>> {
    let FormatVersion { major, minor } = format.min(current_format());
    let mut bytes = Vec::with_capacity(256);
    bytes.extend_from_slice(&major.to_le_bytes());
    bytes.extend_from_slice(&minor.to_le_bytes());
    rmp_serde::encode::write_named(&mut bytes, message)
        .map_err(|error| Error::internal(format!("cannot encode a message for another host: {error}")))?;
    Ok(bytes)
}

/// Decodes the message in `bytes`.
///
/// # Errors
/// Code `format.newer` or `format.too_old` for a message from an incompatible release; kind `Invalid`, code
/// `wire.message`.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    decode_with_format(bytes).map(|(_, message)| message)
}

/// Decodes the message in `bytes` and also returns its format version.
///
/// # Errors
/// As [`decode`].
pub(super) fn decode_with_format<T: DeserializeOwned>(bytes: &[u8]) -> Result<(FormatVersion, T)> {
    let (format, payload) = split_header(bytes)?;
    current_format().check_message(format)?;
    Ok((format, decode_payload(payload)?))
}

/// Decodes stored `bytes`, such as a dead letter. Unlike a message, they are never too old.
///
/// # Errors
/// Code `format.newer`; kind `Invalid`, code `wire.message`.
pub(super) fn decode_stored<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let (format, payload) = split_header(bytes)?;
    current_format().check(format)?;
    decode_payload(payload)
}

/// Decodes the message in `bytes` without a version check. Use it only for types whose later versions just add fields.
///
/// # Errors
/// Kind `Invalid`, code `wire.message`.
pub(super) fn decode_any_version<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    decode_payload(split_header(bytes)?.1)
}

fn split_header(bytes: &[u8]) -> Result<(FormatVersion, &[u8])> {
    let [a, b, c, d, payload @ ..] = bytes else { return Err(decode_error(&"it is too short")) };
    Ok((FormatVersion::new(u16::from_le_bytes([*a, *b]), u16::from_le_bytes([*c, *d])), payload))
}

fn decode_payload<T: DeserializeOwned>(payload: &[u8]) -> Result<T> {
    rmp_serde::from_slice(payload).map_err(|error| decode_error(&error))
}

fn decode_error(reason: &dyn std::fmt::Display) -> Error {
    Error::new(
        ErrorKind::Invalid,
        "wire.message",
        format!("cannot decode a message from another host: {reason}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_uses_the_format_of_its_reader_and_a_newer_format_is_rejected() {
        let FormatVersion { major, minor } = FORMAT;
        let previous = FormatVersion::new(major - 1, 7);
        let (decoded_format, text) =
            decode_with_format::<String>(&encode_for(previous, &"x").unwrap()).unwrap();
        assert_eq!((decoded_format, text.as_str()), (previous, "x"));
        let later = encode_for(FormatVersion::new(major + 1, 0), &"x").unwrap();
        assert_eq!(
            decode_with_format::<String>(&later).unwrap().0,
            FORMAT,
            "a process never writes a format newer than its own"
        );
        let mut bytes = encode(&"x").unwrap();
        assert_eq!(bytes[..4], [major.to_le_bytes(), minor.to_le_bytes()].concat());
        bytes[0] += 1;
        assert_eq!(decode::<String>(&bytes).unwrap_err().code(), "format.newer");
        assert_eq!(decode_any_version::<String>(&bytes).unwrap(), "x");
        assert_eq!(decode::<String>(&bytes[..3]).unwrap_err().code(), "wire.message");
    }
}
