//! [`SyncState`]: a version of some data, with the checksum that Codomyrmex computes for it.

use std::io::{self, Write};

use kailash_core::{Error, Map, Result, exec::Timestamp};
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use serde_json::ser::Formatter;

/// A version of the synchronized data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SyncState {
    /// The version, which rises with each change.
    pub version: u64,
    /// The data.
    pub data: Map,
    /// The MD5 checksum of `data`, in 32 hex digits. It detects damage, not tampering.
    pub checksum: String,
    /// The time of the change.
    pub updated_at: Timestamp,
}

impl SyncState {
    /// Creates a state with the checksum of `data`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `sync.data`, if `data` has a number that is NaN or infinite.
    pub fn from_data(data: Map, version: u64, updated_at: Timestamp) -> Result<Self> {
        Ok(Self { version, checksum: checksum(&data)?, data, updated_at })
    }

    /// Returns whether the checksum is that of the data.
    #[must_use]
    pub fn verify(&self) -> bool {
        checksum(&self.data).is_ok_and(|checksum| checksum == self.checksum)
    }
}

pub(super) fn checksum(data: &Map) -> Result<String> {
    let text = python_json(data).map_err(|error| {
        Error::invalid("sync.data", format!("the data is not JSON: {error}")).with_hint("use finite numbers")
    })?;
    Ok(format!("{:032x}", digest(&text)))
}

fn digest(text: &[u8]) -> u128 {
    u128::from_be_bytes(Md5::digest(text).into())
}

/// Writes what Python's `json.dumps(data, sort_keys=True)` does.
fn python_json(data: &Map) -> serde_json::Result<Vec<u8>> {
    let mut json = serde_json::to_value(data)?;
    let mut text = Vec::new();
    json.sort_all_objects();
    json.serialize(&mut serde_json::Serializer::with_formatter(&mut text, PythonFormatter))?;
    Ok(text)
}

struct PythonFormatter;

impl Formatter for PythonFormatter {
    fn begin_array_value<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        if first { Ok(()) } else { out.write_all(b", ") }
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        self.begin_array_value(out, first)
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b": ")
    }

    fn write_f64<W: ?Sized + Write>(&mut self, out: &mut W, value: f64) -> io::Result<()> {
        // Rust and Python switch to an exponent at the same sizes; Python gives it a sign and two digits.
        let text = format!("{value:?}");
        match text.split_once('e').and_then(|(digits, power)| Some((digits, power.parse::<i32>().ok()?))) {
            Some((digits, power)) => write!(out, "{digits}e{power:+03}"),
            None => out.write_all(text.as_bytes()),
        }
    }

    fn write_string_fragment<W: ?Sized + Write>(&mut self, out: &mut W, fragment: &str) -> io::Result<()> {
        fragment.encode_utf16().try_for_each(|unit| match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => out.write_all(&[byte]),
            _ => write!(out, "\\u{unit:04x}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::Value;

    use super::*;

    #[test]
    fn checksummed_text_is_that_of_python() {
        let data = r#"{"é": "😀\n\u007f", "b": [1.0, 1e16, 1e15, 0.0001, -1.5e-5, 1e100], "a": {"z": null, "y": []}}"#;
        let text = python_json(&Value::from_json(data).unwrap().into_map().unwrap()).unwrap();
        let expected = r#"{"a": {"y": [], "z": null}, "b": [1.0, 1e+16, 1000000000000000.0, 0.0001, -1.5e-05, 1e+100], "\u00e9": "\ud83d\ude00\n\u007f"}"#;
        assert_eq!(String::from_utf8(text).unwrap(), expected);
    }
}
