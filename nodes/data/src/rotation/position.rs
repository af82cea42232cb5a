//! The position of a reader in a file, and its stored form.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kailash_core::{Value, value};
use kailash_nodes_kit::fingerprint::Fingerprint;

use super::file_text::LineHashes;

/// A file, identified by its fingerprint, and the number of rows read from it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ReadPosition {
    pub(super) rows: u64,
    /// `None` before the first row, for a pipe, and in a position stored by release 0.1.0.
    pub(super) fingerprint: Option<Fingerprint>,
    /// Whether `rows` counts a CR as a line ending. That must not change if the file gets an LF later.
    pub(super) has_cr_endings: bool,
    /// Whether a followed table is read with the header of an earlier file, so that `rows` counts its first line too.
    pub(super) lacks_header: bool,
    /// The first lines of a followed file, which identify it while it is shorter than its fingerprint.
    pub(super) first_lines: LineHashes,
    /// The hash of a last line that the writer of a followed file is known to overwrite with its next row.
    pub(super) end_mark: Option<u32>,
    /// Set while a followed file has ended before its first row. Its fingerprint may then cover only a header, which all
    /// its rotated files share. Those that were last modified up to this time are not copies of it.
    pub(super) empty_since: Option<SystemTime>,
}

impl ReadPosition {
    /// Returns the stored form for a followed file. With the `stamp`, a restart opens only the files that have changed.
    pub(super) fn encode(self, stamp: Option<&str>) -> Value {
        let nanoseconds =
            |time: SystemTime| u64::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_nanos()).ok();
        value!({
            "rows": (self.rows),
            "fingerprint": (self.fingerprint.map(Fingerprint::to_text)),
            "stamp": stamp,
            "cr": (self.has_cr_endings),
            "lacks_header": (self.lacks_header),
            "lines": (self.first_lines.to_text()),
            "end_mark": (self.end_mark.map(u64::from)),
            "empty_since": (self.empty_since.and_then(nanoseconds)),
        })
    }

    pub(super) fn decode(stored: &Value) -> Self {
        let text = |key: &str| stored.get(key).and_then(Value::as_str);
        let number = |key: &str| stored.get(key).and_then(Value::as_u64);
        Self {
            rows: number("rows").unwrap_or(0),
            fingerprint: text("fingerprint").and_then(Fingerprint::parse),
            has_cr_endings: stored.get("cr") == Some(&Value::Bool(true)),
            lacks_header: stored.get("lacks_header") == Some(&Value::Bool(true)),
            first_lines: text("lines").and_then(LineHashes::parse).unwrap_or_default(),
            end_mark: number("end_mark").and_then(|hash| hash.try_into().ok()),
            empty_since: number("empty_since")
                .map(|nanoseconds| UNIX_EPOCH + Duration::from_nanos(nanoseconds)),
        }
    }
}
