//! Decodes PostgreSQL values from the binary wire format.

use std::net::IpAddr;

use kailash_core::{Error, Result, Value};
use sqlx::{
    Column, Row, TypeInfo, ValueRef,
    postgres::{PgRow, PgTypeInfo, PgTypeKind},
};

use super::{interval, numeric, time};
use crate::value_text::widen_float;

/// Why a value cannot be decoded.
pub(super) enum DecodeFailure {
    /// The type has no corresponding Kailash value.
    UnsupportedType,
    /// The bytes are not valid for their type, or the value is out of range.
    InvalidBytes,
}

/// Decodes the values of a row.
///
/// # Errors
/// Kind `Invalid`, code `sql.type` or `sql.value`, with the column as its location.
pub(super) fn decode_row(row: &PgRow) -> Result<Vec<Value>> {
    let columns = row.columns().iter().enumerate();
    let cell = |index| -> Result<Result<Value, DecodeFailure>> {
        let raw = row.try_get_raw(index).map_err(|error| Error::internal(error.to_string()))?;
        if raw.is_null() {
            return Ok(Ok(Value::Null));
        }
        let bytes = raw.as_bytes().map_err(|error| Error::internal(error.to_string()))?;
        Ok(decode_value(&raw.type_info(), bytes))
    };
    columns
        .map(|(index, column)| {
            cell(index)?.map_err(|failure| {
                let name = column.type_info().name();
                let error = match failure {
                    DecodeFailure::UnsupportedType => {
                        Error::invalid("sql.type", format!("values of type {name} are not supported"))
                    }
                    DecodeFailure::InvalidBytes => {
                        Error::invalid("sql.value", format!("cannot decode a value of type {name}"))
                    }
                };
                error
                    .at(format!("column {}", column.name()))
                    .with_hint(format!("read it as text: \"{}\"::text", column.name()))
            })
        })
        .collect()
}

fn decode_value(type_info: &PgTypeInfo, bytes: &[u8]) -> Result<Value, DecodeFailure> {
    match type_info.kind() {
        PgTypeKind::Domain(inner) => return decode_value(inner, bytes),
        PgTypeKind::Enum(_) => return text(bytes),
        PgTypeKind::Array(item) => return array(item, bytes),
        PgTypeKind::Pseudo if type_info.name() == "VOID" => return Ok(Value::Null),
        PgTypeKind::Simple => {}
        _ => return Err(DecodeFailure::UnsupportedType),
    }
    Ok(match type_info.name() {
        "BOOL" => Value::Bool(fixed::<1>(bytes)? != [0]),
        "INT2" => i16::from_be_bytes(fixed(bytes)?).into(),
        "INT4" => i32::from_be_bytes(fixed(bytes)?).into(),
        "INT8" => i64::from_be_bytes(fixed(bytes)?).into(),
        "OID" => u32::from_be_bytes(fixed(bytes)?).into(),
        "FLOAT4" => widen_float(f32::from_be_bytes(fixed(bytes)?)).into(),
        "FLOAT8" => f64::from_be_bytes(fixed(bytes)?).into(),
        "NUMERIC" => numeric::decode(bytes).ok_or(DecodeFailure::InvalidBytes)?.into(),
        "BYTEA" => Value::bytes(bytes.to_vec()),
        "JSON" => json(bytes)?,
        "JSONB" => json(bytes.strip_prefix(&[1]).ok_or(DecodeFailure::InvalidBytes)?)?,
        "UUID" => uuid(fixed(bytes)?).into(),
        "DATE" => time::date(fixed(bytes)?).ok_or(DecodeFailure::InvalidBytes)?.into(),
        "TIME" => time::time(fixed(bytes)?).into(),
        "TIMETZ" => time::time_with_zone(bytes).ok_or(DecodeFailure::InvalidBytes)?.into(),
        "TIMESTAMP" => time::timestamp(fixed(bytes)?, false).ok_or(DecodeFailure::InvalidBytes)?.into(),
        "TIMESTAMPTZ" => time::timestamp(fixed(bytes)?, true).ok_or(DecodeFailure::InvalidBytes)?.into(),
        "INTERVAL" => interval::decode(bytes).ok_or(DecodeFailure::InvalidBytes)?.into(),
        "INET" | "CIDR" => address(bytes).ok_or(DecodeFailure::InvalidBytes)?.into(),
        "BIT" | "VARBIT" => bits(bytes)?.into(),
        "VOID" => Value::Null,
        "TEXT" | "VARCHAR" | "CHAR" | "\"CHAR\"" | "NAME" | "UNKNOWN" | "XML" => text(bytes)?,
        name if ["citext", "xml"].iter().any(|text_type| name.eq_ignore_ascii_case(text_type)) => {
            text(bytes)?
        }
        _ => return Err(DecodeFailure::UnsupportedType),
    })
}

fn fixed<const N: usize>(bytes: &[u8]) -> Result<[u8; N], DecodeFailure> {
    bytes.try_into().map_err(|_| DecodeFailure::InvalidBytes)
}

fn text(bytes: &[u8]) -> Result<Value, DecodeFailure> {
    std::str::from_utf8(bytes).map(Value::from).map_err(|_| DecodeFailure::InvalidBytes)
}

fn json(bytes: &[u8]) -> Result<Value, DecodeFailure> {
    Value::from_external_json(bytes).map_err(|_| DecodeFailure::InvalidBytes)
}

fn uuid(bytes: [u8; 16]) -> String {
    let hex = format!("{:032x}", u128::from_be_bytes(bytes));
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

/// Decodes a bit string to text of 0 and 1: the number of bits, then the bytes with the highest bit first.
fn bits(mut bytes: &[u8]) -> Result<String, DecodeFailure> {
    let count = usize::try_from(read_i32(&mut bytes)?).map_err(|_| DecodeFailure::InvalidBytes)?;
    let bit = |index: usize| {
        bytes.get(index / 8).map(|byte| if byte & (0x80 >> (index % 8)) == 0 { '0' } else { '1' })
    };
    (0..count).map(bit).collect::<Option<_>>().ok_or(DecodeFailure::InvalidBytes)
}

/// Decodes a host or network address: family, prefix bits, network flag, length, bytes.
fn address(bytes: &[u8]) -> Option<String> {
    let (&[_, bits, is_network, length], rest) = bytes.split_first_chunk::<4>()?;
    let (address, address_bits) = match length {
        4 => (IpAddr::from(<[u8; 4]>::try_from(rest).ok()?), 32),
        16 => (IpAddr::from(<[u8; 16]>::try_from(rest).ok()?), 128),
        _ => return None,
    };
    Some(if bits == address_bits && is_network == 0 {
        address.to_string()
    } else {
        format!("{address}/{bits}")
    })
}

/// Decodes an array: dimensions, null flag, item type, length and lower bound for each dimension, items.
fn array(item: &PgTypeInfo, bytes: &[u8]) -> Result<Value, DecodeFailure> {
    let mut rest = bytes;
    let dimensions = read_i32(&mut rest)?;
    read_i32(&mut rest)?;
    read_i32(&mut rest)?;
    let mut lengths = Vec::new();
    for _ in 0..dimensions {
        lengths.push(usize::try_from(read_i32(&mut rest)?).map_err(|_| DecodeFailure::InvalidBytes)?);
        read_i32(&mut rest)?;
    }
    if lengths.is_empty() { Ok(Value::list(Vec::new())) } else { items(item, &lengths, &mut rest) }
}

fn items(item: &PgTypeInfo, lengths: &[usize], rest: &mut &[u8]) -> Result<Value, DecodeFailure> {
    let Some((length, inner)) = lengths.split_first() else {
        let Ok(length) = usize::try_from(read_i32(rest)?) else { return Ok(Value::Null) };
        let (bytes, remaining) = rest.split_at_checked(length).ok_or(DecodeFailure::InvalidBytes)?;
        *rest = remaining;
        return decode_value(item, bytes);
    };
    (0..*length).map(|_| items(item, inner, rest)).collect()
}

fn read_i32(rest: &mut &[u8]) -> Result<i32, DecodeFailure> {
    let (bytes, remaining) = rest.split_first_chunk().ok_or(DecodeFailure::InvalidBytes)?;
    *rest = remaining;
    Ok(i32::from_be_bytes(*bytes))
}
