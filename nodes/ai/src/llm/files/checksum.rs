//! The checksums that a hub announces: SHA-256 for large files, and the git object id for the others.

use std::fmt;

use kailash_core::{Error, Result};
use sha1::Sha1;
use sha2::{Digest, Sha256};

pub(super) const MISMATCH: &str = "model_file.checksum";

/// The expected checksum of a file, in lower-case hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Checksum {
    Sha256(String),
    GitBlob(String),
}

impl Checksum {
    /// Parses an entity tag of a hub. Only its length distinguishes the two kinds.
    pub(super) fn from_etag(etag: &str) -> Option<Self> {
        let digits = etag.trim_start_matches("W/").trim_matches('"').to_ascii_lowercase();
        if is_hex(&digits, 64) {
            return Some(Self::Sha256(digits));
        }
        is_hex(&digits, 40).then_some(Self::GitBlob(digits))
    }
}

impl fmt::Display for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sha256(digits) => write!(f, "the SHA-256 checksum {digits}"),
            Self::GitBlob(digits) => write!(f, "the git object id {digits}"),
        }
    }
}

pub(super) fn mismatch_error(file: &str, actual: &Checksum, expected: &Checksum) -> Error {
    Error::invalid(MISMATCH, format!("`{file}` has {actual}, but must have {expected}"))
        .with_hint("nothing was stored: check the checksum and the revision, and try again")
}

/// Computes the SHA-256 checksum of a file, and compares the file with an expected checksum of either kind.
#[derive(Default)]
pub(super) struct ChecksumVerifier {
    sha256: Sha256,
    git_blob: Option<Sha1>,
    expected: Option<Checksum>,
}

impl ChecksumVerifier {
    pub(super) fn new(expected: Option<Checksum>, len: u64) -> Self {
        let git_blob = matches!(expected, Some(Checksum::GitBlob(_))).then(|| {
            let mut sha1 = Sha1::new();
            sha1.update(format!("blob {len}\0").as_bytes());
            sha1
        });
        Self { sha256: Sha256::new(), git_blob, expected }
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.sha256.update(bytes);
        if let Some(sha1) = &mut self.git_blob {
            sha1.update(bytes);
        }
    }

    /// Returns the SHA-256 checksum, or an error about `file` if the content is not the expected one.
    pub(super) fn finish(self, file: &str) -> Result<String> {
        let sha256 = to_hex(&self.sha256.finalize());
        let actual = match self.git_blob {
            Some(sha1) => Checksum::GitBlob(to_hex(&sha1.finalize())),
            None => Checksum::Sha256(sha256.clone()),
        };
        match self.expected {
            Some(expected) if expected != actual => Err(mismatch_error(file, &actual, &expected)),
            _ => Ok(sha256),
        }
    }
}

pub(super) fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn git_object_ids_are_those_of_git() {
        // From `git hash-object`.
        for (len, id) in [
            (0, "e69de29bb2d1d6434b8b29ae775ad8c2e48c5391"),
            (47, "5e3bf7e629b4908cce461530c17a64365cb47303"),
            (48, "12d42395b020f44bb7710113b31f688d0ebeda7c"),
            (55, "d1985ddc2983785702b9a90effd5aff2f7cfdca4"),
            (56, "1f973e890f52da1f22fa7e5620a628bc4ee74cb3"),
            (1000, "a50be72b20f0e3f078d252e8e56b11b4bec67509"),
        ] {
            let verify = |byte: u8| {
                let mut verifier =
                    ChecksumVerifier::new(Checksum::from_etag(&format!("W/\"{id}\"")), len as u64);
                vec![byte; len].chunks(37).for_each(|chunk| verifier.update(chunk));
                verifier.finish("file")
            };
            verify(b'a').unwrap();
            assert_eq!(verify(b'b').is_err(), len > 0, "{len}");
        }
    }

    #[test]
    fn other_entity_tags_are_no_checksum() {
        assert_eq!(Checksum::from_etag("\"5e1f-64b0\""), None);
        assert_eq!(Checksum::from_etag(&"g".repeat(64)), None);
        assert_eq!(Checksum::from_etag(&"A".repeat(64)), Some(Checksum::Sha256("a".repeat(64))));
    }
}
