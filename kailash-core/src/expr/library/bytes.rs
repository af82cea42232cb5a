//! Encodings of bytes, and the numbers in binary payloads.

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, STANDARD_NO_PAD},
};
use minijinja::{Error, Value, value::ValueKind};

use super::{Arguments, bad_value, bind, formats, numbers};
use crate::expr::operators::invalid_operation;

/// Returns the content of a buffer, or the UTF-8 of a text.
pub(super) fn of(value: &Value) -> Result<&[u8], Error> {
    value.as_bytes().ok_or_else(|| bad_value(value, "is neither text nor bytes"))
}

pub(in crate::expr) fn base64_encode(value: &Value) -> Result<String, Error> {
    Ok(STANDARD.encode(of(value)?))
}

/// Accepts both alphabets, line breaks and missing padding. The error leaves out the text, which is often a credential.
pub(in crate::expr) fn from_base64(text: &str) -> Result<Value, Error> {
    let standard = text.replace(char::is_whitespace, "").replace('-', "+").replace('_', "/");
    let bytes = STANDARD_NO_PAD.decode(standard.trim_end_matches('='));
    bytes
        .map(Value::from_bytes)
        .map_err(|error| invalid_operation(format!("the text is not base64: {error}")))
}

pub(in crate::expr) fn base64_decode(text: &str) -> Result<String, Error> {
    decode(&from_base64(text)?, None).map_err(|_| {
        invalid_operation("the decoded bytes are not UTF-8 text: `from_base64` returns bytes".to_owned())
    })
}

pub(in crate::expr) fn hex(value: &Value) -> Result<String, Error> {
    match value.as_bytes() {
        Some(bytes) if value.kind() == ValueKind::Bytes => Ok(hex::encode(bytes)),
        _ => formats::format_value(&numbers::integer(value)?.into(), "#x"),
    }
}

pub(in crate::expr) fn from_hex(text: &str) -> Result<Value, Error> {
    let digits = text.trim().trim_start_matches("0x").replace([' ', ':', '-'], "");
    let bytes =
        hex::decode(digits).map_err(|error| bad_value(&text.into(), &format!("is not hex: {error}")))?;
    Ok(Value::from_bytes(bytes))
}

/// Returns hex digits, as `sha256sum` and the filter of Home Assistant do.
#[cfg(feature = "sha256")]
pub(in crate::expr) fn sha256(value: &Value) -> Result<String, Error> {
    use sha2::{Digest, Sha256};

    Ok(hex::encode(Sha256::digest(of(value)?)))
}

/// Keeps the name known in a small build, so that the error can name the way out.
#[cfg(not(feature = "sha256"))]
pub(in crate::expr) fn sha256(_: &Value) -> Result<String, Error> {
    Err(invalid_operation("`sha256` needs the feature `sha256` of kailash-core".to_owned()))
}

fn check_encoding(name: Option<&str>) -> Result<(), Error> {
    match name.map(str::to_ascii_lowercase).as_deref() {
        None | Some("utf-8" | "utf8" | "ascii") => Ok(()),
        Some(other) => Err(bad_value(&other.into(), "is not supported: the encoding is `utf-8`")),
    }
}

pub(in crate::expr) fn encode(text: &str, encoding: Option<&str>) -> Result<Value, Error> {
    check_encoding(encoding).map(|()| Value::from_bytes(text.into()))
}

pub(in crate::expr) fn decode(value: &Value, encoding: Option<&str>) -> Result<String, Error> {
    check_encoding(encoding)?;
    String::from_utf8(of(value)?.to_vec())
        .map_err(|error| invalid_operation(format!("the bytes are not text: {error}")))
}

/// Reads one number, in the notation of Python's `struct`.
pub(in crate::expr) fn unpack(value: &Value, arguments: Arguments) -> Result<Value, Error> {
    let options = bind(&["format", "offset"], arguments)?;
    let format: &str = options.get("format")?;
    let offset = options.get::<Option<usize>>("offset")?.unwrap_or(0);
    let size = match format.as_bytes() {
        [b'b' | b'B'] | [b'<' | b'>' | b'!', b'b' | b'B'] => 1,
        [b'<' | b'>' | b'!', b'h' | b'H'] => 2,
        [b'<' | b'>' | b'!', b'i' | b'I' | b'l' | b'L' | b'f'] => 4,
        [b'<' | b'>' | b'!', b'q' | b'Q' | b'd'] => 8,
        _ => return Err(bad_value(&format.into(), "is not `<` or `>` with one letter of `bBhHiIqQfd`")),
    };
    // The digits of hex or base64 would give a number too.
    if value.kind() == ValueKind::String {
        return Err(bad_value(value, "is text: convert it with `from_hex` or `from_base64`"));
    }
    let bytes = of(value)?;
    let field = bytes.get(offset..offset.saturating_add(size)).ok_or_else(|| {
        invalid_operation(format!("`{format}` at offset {offset} ends after the {} bytes", bytes.len()))
    })?;
    let append = |bits: u64, byte: &u8| (bits << 8) | u64::from(*byte);
    let bits = if format.starts_with('<') {
        field.iter().rev().fold(0, append)
    } else {
        field.iter().fold(0, append)
    };
    let unused = 64 - 8 * size;
    Ok(match format.chars().last() {
        Some('f') => f32::from_bits(bits as u32).into(),
        Some('d') => f64::from_bits(bits).into(),
        Some('a'..='z') => ((bits << unused).cast_signed() >> unused).into(),
        _ => bits.into(),
    })
}
