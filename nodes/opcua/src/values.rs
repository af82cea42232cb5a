//! Converts between the values of OPC UA and those of a workflow.

use std::fmt::Display;

use kailash_core::{Value, exec::Timestamp};
use kailash_nodes_site::reading::widened;
use opcua_types::{DateTime, Variant, VariantScalarTypeId as ScalarType};

const MAX_DIMENSIONS: usize = 8;
const SHOWN_CHARS: usize = 40;

/// Returns `None` for the earliest time, which stands for none.
pub(crate) fn timestamp(time: DateTime) -> Option<Timestamp> {
    let time = time.min(DateTime::endtimes());
    (time > DateTime::epoch()).then(|| Timestamp::from_unix_micros(time.as_chrono().timestamp_micros()))
}

/// Returns `None` for a value that has parts. A number that is not finite becomes null.
pub(crate) fn decode_scalar(variant: &Variant) -> Option<Value> {
    let finite = |number: f64| if number.is_finite() { Value::Float(number) } else { Value::Null };
    Some(match variant {
        Variant::Empty => Value::Null,
        Variant::Boolean(flag) => Value::Bool(*flag),
        Variant::SByte(number) => Value::Int((*number).into()),
        Variant::Byte(number) => Value::Int((*number).into()),
        Variant::Int16(number) => Value::Int((*number).into()),
        Variant::UInt16(number) => Value::Int((*number).into()),
        Variant::Int32(number) => Value::Int((*number).into()),
        Variant::UInt32(number) => Value::Int((*number).into()),
        Variant::Int64(number) => Value::Int(*number),
        Variant::UInt64(number) => Value::from(*number),
        Variant::Float(number) => finite(widened(*number)),
        Variant::Double(number) => finite(*number),
        Variant::String(text) => text.as_ref().into(),
        Variant::LocalizedText(text) => text.text.as_ref().into(),
        Variant::QualifiedName(name) => name.name.as_ref().into(),
        Variant::DateTime(time) => timestamp(**time).map(|time| time.to_string()).into(),
        Variant::ByteString(bytes) => Value::bytes(bytes.as_ref().to_vec()),
        Variant::Guid(id) => id.to_string().into(),
        Variant::NodeId(id) => id.to_string().into(),
        Variant::ExpandedNodeId(id) => id.to_string().into(),
        Variant::StatusCode(status) => status.to_string().into(),
        Variant::XmlElement(xml) => xml.to_string().into(),
        Variant::Variant(_)
        | Variant::Array(_)
        | Variant::ExtensionObject(_)
        | Variant::DataValue(_)
        | Variant::DiagnosticInfo(_) => return None,
    })
}

/// Returns the `elements` of an array as a list, or lists of lists.
pub(crate) fn nest(mut elements: Vec<Value>, dimensions: &[u32]) -> Value {
    for &length in dimensions.iter().skip(1).rev() {
        elements = elements.chunks(length.max(1) as usize).map(|row| row.iter().cloned().collect()).collect();
    }
    elements.into()
}

/// Returns the dimensions and the elements of `value`, which must have `rank` levels of lists.
pub(crate) fn flatten(value: &Value, rank: usize) -> Result<(Vec<u32>, Vec<&Value>), String> {
    if rank > MAX_DIMENSIONS {
        return Err(format!("an array of {rank} dimensions is not supported"));
    }

    let mut dimensions = Vec::with_capacity(rank);
    let mut elements = vec![value];
    for _ in 0..rank {
        let rows = elements.iter().map(|element| element.as_list()).collect::<Option<Vec<_>>>();
        let rows = rows.ok_or_else(|| misfit(value, format!("Array{}", "[]".repeat(rank))))?;
        let length = rows.first().map_or(0, |row| row.len());
        if rows.iter().any(|row| row.len() != length) {
            return Err("its rows differ in length".to_owned());
        }
        dimensions.push(length as u32);
        elements = rows.into_iter().flatten().collect();
    }
    Ok((dimensions, elements))
}

/// Says that `value` cannot be written as a `type_name`.
pub(crate) fn misfit(value: &Value, type_name: impl Display) -> String {
    let shown: String = value.to_json().unwrap_or_default().chars().take(SHOWN_CHARS).collect();
    format!("{shown} does not fit the type {type_name}")
}

/// Returns `value` as a `scalar_type`. Only a float may be rounded.
pub(crate) fn encode_scalar(value: &Value, scalar_type: ScalarType) -> Option<Variant> {
    let whole = match *value {
        Value::Int(number) => Some(i128::from(number)),
        Value::UInt(number) => Some(i128::from(number)),
        Value::Float(number) if number.fract() == 0.0 => Some(number as i128),
        _ => None,
    };
    Some(match scalar_type {
        ScalarType::Boolean => {
            value.as_bool().or_else(|| whole.filter(|bit| matches!(bit, 0 | 1)).map(|bit| bit == 1))?.into()
        }
        ScalarType::SByte => i8::try_from(whole?).ok()?.into(),
        ScalarType::Byte => u8::try_from(whole?).ok()?.into(),
        ScalarType::Int16 => i16::try_from(whole?).ok()?.into(),
        ScalarType::UInt16 => u16::try_from(whole?).ok()?.into(),
        ScalarType::Int32 => i32::try_from(whole?).ok()?.into(),
        ScalarType::UInt32 => u32::try_from(whole?).ok()?.into(),
        ScalarType::Int64 => i64::try_from(whole?).ok()?.into(),
        ScalarType::UInt64 => u64::try_from(whole?).ok()?.into(),
        ScalarType::Float => Some(value.as_f64()? as f32).filter(|number| number.is_finite())?.into(),
        ScalarType::Double => value.as_f64().filter(|number| number.is_finite())?.into(),
        ScalarType::String => value.as_str()?.into(),
        ScalarType::LocalizedText => Variant::LocalizedText(Box::new(value.as_str()?.into())),
        ScalarType::DateTime => DateTime::parse_from_rfc3339(value.as_str()?).ok()?.into(),
        ScalarType::Guid => Variant::Guid(Box::new(value.as_str()?.parse().ok()?)),
        ScalarType::ByteString => Variant::ByteString(value.as_bytes()?.to_vec().into()),
        _ => return None,
    })
}
