//! The name of an artifact: the BLAKE3 hash of its content.

use std::{
    fmt,
    io::{self, Read},
    str::FromStr,
};

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Error, Result};

/// The number of characters of an invalid hash that its error quotes.
const MAX_QUOTED_CHARS: usize = 80;

/// The BLAKE3 hash of an artifact's content. As text it is 64 hexadecimal digits, as `b3sum` prints them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, JsonSchema)]
pub struct ArtifactHash(
    #[schemars(with = "String", pattern("^[0-9a-fA-F]{64}$"), length(equal = 64))] [u8; 32],
);

impl ArtifactHash {
    /// Returns the hash of `content`.
    #[must_use]
    pub fn of(content: &[u8]) -> Self {
        Self(blake3::hash(content).into())
    }

    /// Reads `content` to its end, in constant memory, and returns its hash and its length.
    ///
    /// # Errors
    /// The error of the reader.
    pub fn of_reader(content: impl Read) -> io::Result<(Self, u64)> {
        let mut hasher = blake3::Hasher::new();
        hasher.update_reader(content)?;
        Ok((Self(hasher.finalize().into()), hasher.count()))
    }

    /// Returns the bytes of the hash.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Display for ArtifactHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&blake3::Hash::from_bytes(self.0).to_hex())
    }
}

impl fmt::Debug for ArtifactHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for ArtifactHash {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        blake3::Hash::from_hex(text).map(|hash| Self(hash.into())).map_err(|_| {
            let quoted: String = text.chars().take(MAX_QUOTED_CHARS).flat_map(char::escape_debug).collect();
            Error::invalid("artifact.hash", format!("`{quoted}` is not the hash of an artifact"))
                .with_hint("use the 64 hexadecimal digits of the BLAKE3 hash of the content")
        })
    }
}

impl Serialize for ArtifactHash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ArtifactHash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Computes the [`ArtifactHash`] of content that arrives in pieces.
#[derive(Clone, Debug, Default)]
pub struct ArtifactHasher(blake3::Hasher);

impl ArtifactHasher {
    /// Adds the next piece.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the hash of the pieces so far.
    #[must_use]
    pub fn hash(&self) -> ArtifactHash {
        ArtifactHash(self.0.finalize().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From the test vectors of BLAKE3.
    const EMPTY: &str = "af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262";

    #[test]
    fn hash_is_blake3_in_hexadecimal() {
        let hash = ArtifactHash::of(b"");
        assert_eq!(hash.to_string(), EMPTY);
        assert_eq!(EMPTY.to_uppercase().parse::<ArtifactHash>().unwrap(), hash);
        let json = serde_json::to_string(&hash).unwrap();
        assert_eq!(json, format!("\"{EMPTY}\""));
        assert_eq!(serde_json::from_str::<ArtifactHash>(&json).unwrap(), hash);
        assert_eq!(ArtifactHash::of_reader(&b"abc"[..]).unwrap(), (ArtifactHash::of(b"abc"), 3));
    }

    #[test]
    fn parse_rejects_other_text_and_quotes_it_safely() {
        for text in ["", &EMPTY[1..], "../../etc/passwd", "\u{1b}[2J", &"é".repeat(4000)] {
            let error = text.parse::<ArtifactHash>().unwrap_err();
            assert_eq!(error.code(), "artifact.hash");
            assert!(error.message().len() < 300 && !error.message().contains('\u{1b}'), "{error}");
        }
    }
}
