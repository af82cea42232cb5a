//! The version that every message between drivers and workers begins with.
//!
//! ```text
//! major   minor   MessagePack, with the names of fields
//! 2 bytes 2 bytes
//! ```
//! Whoever reads takes its own major and the one before, and refuses later ones. A worker answers in the major of the task,
//! so that a driver of the release before can read it.

#[cfg(feature = "testing")]
use std::sync::atomic::{AtomicI32, Ordering};

use kailash_core::{Error, ErrorKind, FormatVersion, Result};
use serde::{Serialize, de::DeserializeOwned};

/// 1.1: a task names the span that it belongs to, a worker its format.
const FORMAT: FormatVersion = FormatVersion::new(1, 1);

/// How many releases of the format this process is ahead.
#[cfg(feature = "testing")]
static AHEAD: AtomicI32 = AtomicI32::new(0);

/// Lets this process speak and read as a release whose format is so many majors later, or earlier if it is less than zero.
#[cfg(feature = "testing")]
pub fn speak_as_of(majors_later: i32) {
    AHEAD.store(majors_later, Ordering::Relaxed);
}

/// What this process speaks.
pub(super) fn spoken() -> FormatVersion {
    #[cfg(feature = "testing")]
    if let Ok(major) = u16::try_from(i32::from(FORMAT.major) + AHEAD.load(Ordering::Relaxed)) {
        return FormatVersion { major, ..FORMAT };
    }
    FORMAT
}

/// The bytes of a message.
pub(super) fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>> {
    encode_for(spoken(), message)
}

/// The bytes of a message to somebody who has written in `format`.
pub(super) fn encode_for<T: Serialize>(format: FormatVersion, message: &T) -> Result<Vec<u8>> {
    let FormatVersion { major, minor } = format.min(spoken());
    let mut bytes = Vec::with_capacity(256);
    bytes.extend_from_slice(&major.to_le_bytes());
    bytes.extend_from_slice(&minor.to_le_bytes());
    rmp_serde::encode::write_named(&mut bytes, message)
        .map_err(|error| Error::internal(format!("a message between hosts: {error}")))?;
    Ok(bytes)
}

/// The message in `bytes`.
///
/// # Errors
/// Code `format.newer` or `format.too_old` for one of another release; kind `Invalid`, code `wire.message`.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    decode_with_format(bytes).map(|(_, message)| message)
}

/// The message in `bytes`, and the format that it is written in.
///
/// # Errors
/// As [`decode`].
pub(super) fn decode_with_format<T: DeserializeOwned>(bytes: &[u8]) -> Result<(FormatVersion, T)> {
    let (format, content) = apart(bytes)?;
    spoken().check_message(format)?;
    Ok((format, read(content)?))
}

/// Decodes stored `bytes`, such as a dead letter. Unlike a message, they are never too old.
///
/// # Errors
/// Code `format.newer`; kind `Invalid`, code `wire.message`.
pub(super) fn decode_stored<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let (format, content) = apart(bytes)?;
    spoken().check(format)?;
    read(content)
}

/// The message in `bytes`, whatever release it is of: for those whose form only grows.
///
/// # Errors
/// Kind `Invalid`, code `wire.message`.
pub(super) fn decode_of_any<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    read(apart(bytes)?.1)
}

fn apart(bytes: &[u8]) -> Result<(FormatVersion, &[u8])> {
    let [a, b, c, d, content @ ..] = bytes else { return Err(unreadable(&"it is too short")) };
    Ok((FormatVersion::new(u16::from_le_bytes([*a, *b]), u16::from_le_bytes([*c, *d])), content))
}

fn read<T: DeserializeOwned>(content: &[u8]) -> Result<T> {
    rmp_serde::from_slice(content).map_err(|error| unreadable(&error))
}

fn unreadable(why: &dyn std::fmt::Display) -> Error {
    Error::new(ErrorKind::Invalid, "wire.message", format!("a message of another host cannot be read: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_written_for_whoever_reads_it_and_one_of_a_later_release_is_refused() {
        let FormatVersion { major, minor } = FORMAT;
        let before = FormatVersion::new(major - 1, 7);
        let (told, text) = decode_with_format::<String>(&encode_for(before, &"x").unwrap()).unwrap();
        assert_eq!((told, text.as_str()), (before, "x"));
        let later = encode_for(FormatVersion::new(major + 1, 0), &"x").unwrap();
        assert_eq!(
            decode_with_format::<String>(&later).unwrap().0,
            FORMAT,
            "nobody writes what he does not know"
        );
        let mut bytes = encode(&"x").unwrap();
        assert_eq!(bytes[..4], [major.to_le_bytes(), minor.to_le_bytes()].concat());
        bytes[0] += 1;
        assert_eq!(decode::<String>(&bytes).unwrap_err().code(), "format.newer");
        assert_eq!(decode_of_any::<String>(&bytes).unwrap(), "x");
        assert_eq!(decode::<String>(&bytes[..3]).unwrap_err().code(), "wire.message");
    }
}
