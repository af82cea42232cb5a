//! The format in which the local store writes one change: a version of four bytes, then a MessagePack map.

use bytes::{BufMut, Bytes};
use kailash_core::{Error, ErrorKind, FormatVersion, Result, Value, from_value, to_value, value};
use serde::Deserialize;

use super::{DesiredRecord, RecordChange, RecordKey, Revised};
use crate::coordination::state::Encoded;

/// 1.1 stores the parameters of records verbatim.
const FORMAT: FormatVersion = FormatVersion::new(1, 1);
const MAX_KEY_BYTES: usize = 500;
const MAX_ENTRY_BYTES: usize = 1 << 20;

/// The complete new state of a record, so that its earlier entries are not needed. `Put` also has the `record`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum StoredChange {
    Put { revision: u64 },
    Delete { key: RecordKey },
}

pub(super) fn encode((key, record): &RecordChange) -> Result<Bytes> {
    let change = match record {
        Some(record) => {
            value!({"put": {"revision": (record.revision), "record": (record.value.to_stored()?)}})
        }
        None => value!({"delete": {"key": (to_value(key)?)}}),
    };
    let body = Encoded::of_any_depth(&change)?;
    let mut bytes = Vec::with_capacity(4 + body.len());
    bytes.put_u16_le(FORMAT.major);
    bytes.put_u16_le(FORMAT.minor);
    bytes.put_slice(&body.0);
    Ok(bytes.into())
}

/// Encodes a new change, and checks that the store can read it again.
pub(super) fn encode_checked(change: &RecordChange) -> Result<Bytes> {
    let RecordKey { kind, name } = &change.0;
    let is_valid = |text: &str| !text.is_empty() && !text.contains(char::is_control);
    let invalid =
        |message: String, hint: &str| Err(Error::invalid("desired.record", message).with_hint(hint));
    let key = change.0.to_string();
    if !is_valid(kind) || !is_valid(name) || kind.contains('/') || key.len() > MAX_KEY_BYTES {
        let shown: String = key.escape_debug().take(MAX_KEY_BYTES).collect();
        let hint = format!(
            "use a kind without `/` and a name, of {MAX_KEY_BYTES} bytes at most and without control characters"
        );
        return invalid(format!("`{shown}` is not the key of a record"), &hint);
    }
    let bytes = encode(change)?;
    if bytes.len() > MAX_ENTRY_BYTES {
        let message =
            format!("`{key}` has {} bytes, more than the fixed limit of {MAX_ENTRY_BYTES}", bytes.len());
        return invalid(message, "store large content elsewhere, and name it by its hash");
    }
    match decode_body(&bytes[4..]) {
        Ok(_) => Ok(bytes),
        Err(error) => invalid(
            format!("`{key}` could not be read again: {}", error.message()),
            "nest its parameters less deeply",
        ),
    }
}

/// Decodes the entry at `index` of the log.
pub(super) fn decode(index: u64, bytes: &[u8]) -> Result<RecordChange> {
    let damaged = |problem: &str| {
        Error::new(
            ErrorKind::Internal,
            "log.damaged",
            format!("entry {index} of the desired state is invalid: {problem}"),
        )
        .with_hint("restore the folder of the store from a backup")
    };
    let Some((&[a, b, c, d], body)) = bytes.split_first_chunk() else {
        return Err(damaged("it has no version"));
    };
    FORMAT.check(FormatVersion::new(u16::from_le_bytes([a, b]), u16::from_le_bytes([c, d])))?;
    decode_body(body).map_err(|error| damaged(error.message()))
}

fn decode_body(body: &[u8]) -> Result<RecordChange> {
    let value = Encoded(Bytes::copy_from_slice(body)).value()?;
    Ok(match from_value::<StoredChange>(&value)? {
        StoredChange::Put { revision } => {
            let stored = value.get("put").and_then(|put| put.get("record"));
            let record = DesiredRecord::from_stored(stored.unwrap_or(&Value::Null))?;
            (record.key.clone(), Some(Revised::new(revision, record)))
        }
        StoredChange::Delete { key } => (key, None),
    })
}
