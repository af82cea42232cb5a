//! Lossless conversion between paths and text, including paths that are not UTF-8.
//!
//! A byte that is not part of a UTF-8 character is escaped as the private-use character U+10FE00 plus its value. Only
//! bytes from 0x80 up are escaped, so an escape never represents `/`, `.` or NUL. If a name contains such a character
//! itself, each of its four bytes is escaped.
//!
//! The module also serves as `#[serde(with = "path_text")]` for a [`PathBuf`].

use std::{
    borrow::Cow,
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Deserializer, Serializer};

const ESCAPE_BASE: u32 = 0x10_fe00;

/// Returns the byte that `character` represents, if it is an escape.
fn escaped_byte(character: char) -> Option<u8> {
    u8::try_from(u32::from(character).checked_sub(ESCAPE_BASE)?).ok().filter(|byte| !byte.is_ascii())
}

/// Encodes `path` as text. [`decode`] is the inverse.
pub fn encode(path: &(impl AsRef<OsStr> + ?Sized)) -> Cow<'_, str> {
    let path = path.as_ref();
    if let Some(text) = path.to_str().filter(|text| text.chars().all(|c| escaped_byte(c).is_none())) {
        return text.into();
    }
    let escape = |byte: u8| char::from_u32(ESCAPE_BASE + u32::from(byte));
    let mut text = String::new();
    for chunk in path.as_encoded_bytes().utf8_chunks() {
        for character in chunk.valid().chars() {
            match escaped_byte(character) {
                Some(_) => text.extend(character.encode_utf8(&mut [0; 4]).bytes().filter_map(escape)),
                None => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().copied().filter_map(escape));
    }
    text.into()
}

/// Decodes a path from `text`.
#[must_use]
pub fn decode(text: &str) -> PathBuf {
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match escaped_byte(character) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    OsString::from_vec(bytes).into()
}

/// Serializes a path as its text.
///
/// # Errors
/// Returns the errors of `serializer`.
pub fn serialize<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&encode(path))
}

/// Deserializes a path from its text.
///
/// # Errors
/// Fails if the value is not a string.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<PathBuf, D::Error> {
    String::deserialize(deserializer).map(|text| decode(&text))
}

/// `#[serde(default, with = "path_text::optional")]` for an `Option<PathBuf>`.
pub mod optional {
    use std::path::PathBuf;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// Serializes the path as its text.
    ///
    /// # Errors
    /// Returns the errors of `serializer`.
    pub fn serialize<S: Serializer>(path: &Option<PathBuf>, serializer: S) -> Result<S::Ok, S::Error> {
        path.as_ref().map(super::encode).serialize(serializer)
    }

    /// Deserializes the path from its text.
    ///
    /// # Errors
    /// Fails if the value is neither a string nor null.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<PathBuf>, D::Error> {
        Ok(Option::<String>::deserialize(deserializer)?.as_deref().map(super::decode))
    }
}

/// `#[serde(with = "path_text::list")]` for a `Vec<PathBuf>`.
pub mod list {
    use std::path::PathBuf;

    use serde::{Deserialize, Deserializer, Serializer};

    /// Serializes each path as its text.
    ///
    /// # Errors
    /// Returns the errors of `serializer`.
    pub fn serialize<S: Serializer>(paths: &[PathBuf], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(paths.iter().map(super::encode))
    }

    /// Deserializes each path from its text.
    ///
    /// # Errors
    /// Fails if the value is not a list of strings.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<PathBuf>, D::Error> {
        Ok(Vec::<String>::deserialize(deserializer)?.iter().map(|text| super::decode(text)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_utf8_is_unchanged() {
        assert_eq!(encode("in/Größe \u{fffd}.csv"), "in/Größe \u{fffd}.csv");
        let names: [&[u8]; 4] = [b"caf\xe9.csv", b"\xff\xfe/\x80", b"cut \xe2\x82", "\u{10fee9}".as_bytes()];
        for name in names.map(|name| OsString::from_vec(name.to_vec())) {
            assert_eq!(decode(&encode(&name)).as_os_str(), name);
        }
        assert_eq!(encode(&OsString::from_vec(names[0].to_vec())), "caf\u{10fee9}.csv");
    }

    #[test]
    fn escapes_never_decode_to_separator_dot_or_nul() {
        let text = "\u{10fe2e}\u{10fe2e}\u{10fe2f}\u{10fe00}";
        assert_eq!(decode(text), Path::new(text));
    }
}
