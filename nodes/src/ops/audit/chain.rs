//! The hash chain of an audit log. Each line contains the previous hash and its own, which reveals changed, removed or
//! inserted lines.
//!
//! ```text
//! {"seq":1,"prev":"000..", ..., "hash": BLAKE3 of this line without `hash`}
//! {"seq":2,"prev": the hash of line 1, ..., "hash": ..}
//! ```
//! The chain alone does not reveal truncation, or a last line whose hash was recomputed. To detect those, store the
//! hash that the node outputs and verify against it. A log that contains the line with that hash is intact, even if
//! more lines follow. A log without it was truncated or rewritten.
//!
//! Lines from older releases contain no hash of themselves; their hash is that of the whole line. Such a line never
//! follows one that contains its hash.

use kailash_core::{Error, ErrorKind, FormatVersion, Map, Result, Retry, Text, Value};

/// The format version of lines. A line without the key `format` has version 1.0.
const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// The `prev` hash of the first line.
const GENESIS_HASH: &str = "0000000000000000000000000000000000000000000000000000000000000000";

/// The text before and after the hash at the end of a line.
const HASH_DELIMITERS: (&str, &str) = (",\"hash\":\"", "\"}");

/// The end of a chain, which the next line links to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ChainTip {
    /// The number of the last line, from 1; 0 if there is none.
    pub(super) seq: u64,
    /// The hash of the last line, in hex.
    pub(super) hash: Text,
    /// Whether the last line contains its own hash.
    has_own_hash: bool,
}

impl ChainTip {
    /// Returns the tip of an empty chain.
    pub(super) fn empty() -> Self {
        Self { seq: 0, hash: GENESIS_HASH.into(), has_own_hash: false }
    }

    /// Encodes `record` as the next line, without a line terminator.
    ///
    /// # Errors
    /// Fails if the record cannot be encoded as JSON.
    pub(super) fn encode_line(&self, record: &Map) -> Result<String> {
        let mut line = Map::with_capacity(record.len() + 2);
        line.insert("seq", self.seq + 1);
        line.insert("prev", self.hash.clone());
        for (name, value) in record {
            line.insert(name.clone(), value.clone());
        }
        let mut line = Value::from(line).to_json()?;
        let own_hash = hash(line.as_bytes());
        line.truncate(line.len() - 1);
        line.extend([HASH_DELIMITERS.0, own_hash.as_str(), HASH_DELIMITERS.1]);
        Ok(line)
    }

    /// Returns the tip after `line`, which [`ChainTip::encode_line`] produced.
    pub(super) fn advance(&self, line: &[u8]) -> Self {
        let own_hash = split_own_hash(line).and_then(|(_, own_hash)| std::str::from_utf8(own_hash).ok());
        let hash = own_hash.map_or_else(|| hash(line), Text::from);
        Self { seq: self.seq + 1, hash, has_own_hash: own_hash.is_some() }
    }

    /// Verifies a stored `line` against this tip. Returns the new tip and the record.
    ///
    /// # Errors
    /// Kind `Invalid`, code `audit.broken`, if the line is not a record or does not link to the previous one. Code
    /// `format.newer`.
    pub(super) fn verify_next(&self, line: &[u8]) -> Result<(Self, Value)> {
        let record = Value::from_json_slice(line)
            .map_err(|error| self.broken(&format!("is not a valid record: {}", error.message())))?;
        if let Some(version) = record.get("format").and_then(Value::as_str).and_then(|text| text.parse().ok())
        {
            FORMAT.check(version)?;
        }
        if record.get("seq").and_then(Value::as_u64) != Some(self.seq + 1) {
            return Err(self.broken("has an unexpected sequence number"));
        }
        if record.get("prev").and_then(Value::as_str) != Some(self.hash.as_str()) {
            return Err(self.broken("does not contain the hash of the previous line"));
        }
        match split_own_hash(line) {
            Some((content, own_hash)) if hash_of(&[content, b"}"]).as_bytes() != own_hash => {
                Err(self.broken("does not match its own hash"))
            }
            None if self.has_own_hash || record.get("hash").is_some() => {
                Err(self.broken("does not end with its own hash"))
            }
            _ => Ok((self.advance(line), record)),
        }
    }

    fn broken(&self, reason: &str) -> Error {
        let number = self.seq + 1;
        Error::new(ErrorKind::Invalid, "audit.broken", format!("line {number} {reason}"))
            .with_retry(Retry::Never)
            .with_hint("the log was changed, or something else wrote to the file")
    }
}

/// Splits a line into its content and its own hash. Returns `None` if it contains no hash.
fn split_own_hash(line: &[u8]) -> Option<(&[u8], &[u8])> {
    let line = line.strip_suffix(HASH_DELIMITERS.1.as_bytes())?;
    let (line, own_hash) = line.split_at_checked(line.len().checked_sub(GENESIS_HASH.len())?)?;
    let content = line.strip_suffix(HASH_DELIMITERS.0.as_bytes())?;
    own_hash.iter().all(u8::is_ascii_hexdigit).then_some((content, own_hash))
}

fn hash(line: &[u8]) -> Text {
    hash_of(&[line])
}

fn hash_of(parts: &[&[u8]]) -> Text {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part);
    }
    hasher.finalize().to_hex().as_str().into()
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn lines() -> Vec<String> {
        let mut tip = ChainTip::empty();
        let mut lines = Vec::new();
        for action in ["a", "b", "c"] {
            let line = tip.encode_line(value!({"action": action}).as_map().unwrap()).unwrap();
            tip = tip.advance(line.as_bytes());
            lines.push(line);
        }
        lines
    }

    fn verify(lines: &[String]) -> Result<ChainTip> {
        lines
            .iter()
            .try_fold(ChainTip::empty(), |tip, line| tip.verify_next(line.as_bytes()).map(|(tip, _)| tip))
    }

    #[test]
    fn unmodified_chain_verifies() {
        let lines = lines();
        assert_eq!(verify(&lines).unwrap().seq, 3);
        assert!(lines[0].contains(GENESIS_HASH));
    }

    #[test]
    fn line_of_a_newer_major_version_is_rejected() {
        let line = |format: &str| {
            ChainTip::empty().encode_line(value!({"format": format}).as_map().unwrap()).unwrap()
        };
        verify(&[line("1.3")]).unwrap();
        assert_eq!(verify(&[line("2.0")]).unwrap_err().code(), "format.newer");
    }

    #[test]
    fn changed_removed_moved_or_inserted_line_is_detected() {
        let good = lines();
        let changed = [good[0].replace("\"a\"", "\"x\""), good[1].clone(), good[2].clone()];
        let removed = [good[0].clone(), good[2].clone()];
        let moved = [good[1].clone(), good[0].clone(), good[2].clone()];
        let inserted = [good[0].clone(), good[0].clone(), good[1].clone()];
        let last = [good[0].clone(), good[1].clone(), good[2].replace("\"c\"", "\"x\"")];
        let only = [good[0].replace("\"a\"", "\"x\"")];
        for bad in [&changed[..], &removed, &moved, &inserted, &last, &only] {
            assert_eq!(verify(bad).unwrap_err().code(), "audit.broken");
        }
    }

    /// A line as older releases wrote it.
    fn legacy_line(line: &str) -> String {
        let (content, _) = split_own_hash(line.as_bytes()).unwrap();
        format!("{}}}", std::str::from_utf8(content).unwrap())
    }

    #[test]
    fn legacy_chain_continues_with_self_hashed_lines() {
        let first = legacy_line(&lines()[0]);
        let tip = ChainTip::empty().advance(first.as_bytes());
        let second = tip.encode_line(value!({"action": "b"}).as_map().unwrap()).unwrap();
        assert_eq!(verify(&[first.clone(), second.clone()]).unwrap().seq, 2);
        let tip = tip.advance(second.as_bytes());
        let third = legacy_line(&tip.encode_line(value!({"action": "c"}).as_map().unwrap()).unwrap());
        assert_eq!(
            verify(&[first, second, third]).unwrap_err().code(),
            "audit.broken",
            "its hash was stripped"
        );
    }
}
