//! Encodes PostgreSQL parameters: common types in binary, everything else as text that the server parses.

use kailash_core::{Error, Result, Value};
use serde::de::IgnoredAny;
use sqlx::{
    Arguments, Encode, Postgres, Type, TypeInfo,
    encode::IsNull,
    error::BoxDynError,
    postgres::{PgArgumentBuffer, PgArguments, PgTypeInfo, PgTypeKind},
};

use crate::{
    cell_reading::CellReading,
    statement::write,
    value_text::{json, to_text},
};

/// How one parameter is sent.
pub(super) enum BoundParameter {
    /// In the binary form of the type that the server expects.
    Native(RawValue),
    /// As text, cast to the named type.
    Text(String, RawValue),
}

impl BoundParameter {
    /// Whether the placeholder needs a cast.
    pub(super) fn is_text(&self) -> bool {
        matches!(self, Self::Text(..))
    }
}

/// A value in wire format.
#[derive(Clone)]
pub(super) struct RawValue {
    pub(super) type_info: PgTypeInfo,
    pub(super) bytes: Option<Vec<u8>>,
}

impl Type<Postgres> for RawValue {
    fn type_info() -> PgTypeInfo {
        <str as Type<Postgres>>::type_info()
    }
}

impl Encode<'_, Postgres> for RawValue {
    fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
        match &self.bytes {
            Some(bytes) => {
                buffer.extend_from_slice(bytes);
                Ok(IsNull::No)
            }
            None => Ok(IsNull::Yes),
        }
    }

    fn produces(&self) -> Option<PgTypeInfo> {
        Some(self.type_info.clone())
    }
}

/// Returns the type that an internal statement declares for `value`.
pub(super) fn type_of(value: &Value) -> PgTypeInfo {
    match value {
        Value::Int(_) => <i64 as Type<Postgres>>::type_info(),
        Value::Bytes(_) => <[u8] as Type<Postgres>>::type_info(),
        _ => RawValue::type_info(),
    }
}

/// Encodes `values` for parameters of `types`.
///
/// # Errors
/// Kind `Invalid`, code `sql.parameters`, for a value that has no text representation.
pub(super) fn encode_parameters(types: &[PgTypeInfo], values: &[Value]) -> Result<Vec<BoundParameter>> {
    if types.len() != values.len() {
        let message = format!("the query expects {} parameters, but received {}", types.len(), values.len());
        return Err(Error::invalid("sql.parameters", message).at("parameters"));
    }
    let parameters = types.iter().zip(values).enumerate().map(|(index, (type_info, value))| {
        if let Some(bytes) = encode_binary(type_info.name(), value) {
            return Ok(BoundParameter::Native(RawValue { type_info: type_info.clone(), bytes }));
        }
        let text =
            encode_text(type_info, value).map_err(|error| error.at(format!("parameter {}", index + 1)))?;
        let raw = RawValue { type_info: RawValue::type_info(), bytes: Some(text.into_bytes()) };
        Ok(BoundParameter::Text(type_name(type_info), raw))
    });
    parameters.collect()
}

/// Writes the placeholder of parameter `index`.
pub(super) fn write_placeholder(index: usize, parameter: Option<&BoundParameter>, sql: &mut String) {
    let number = index + 1;
    match parameter {
        Some(BoundParameter::Text(name, _)) => write(sql, format_args!("CAST(${number}::text AS {name})")),
        _ => write(sql, format_args!("${number}")),
    }
}

/// Converts the parameters to arguments for the driver.
pub(super) fn arguments(parameters: Vec<BoundParameter>) -> Result<PgArguments> {
    let mut arguments = PgArguments::default();
    for parameter in parameters {
        let (BoundParameter::Native(raw) | BoundParameter::Text(_, raw)) = parameter;
        arguments
            .add(raw)
            .map_err(|error| Error::invalid("sql.parameters", error.to_string()).at("parameters"))?;
    }
    Ok(arguments)
}

/// Returns the type name for a cast from text. It has no length, because an explicit cast would silently truncate
/// longer values.
pub(super) fn type_name(type_info: &PgTypeInfo) -> String {
    match base_type(type_info).name() {
        "\"CHAR\"" => "\"char\"".into(),
        "\"CHAR\"[]" => "\"char\"[]".into(),
        // CHAR and BIT alone would have the length 1.
        "CHAR" => "bpchar".into(),
        "CHAR[]" => "bpchar[]".into(),
        "BIT" => "\"bit\"".into(),
        "BIT[]" => "\"bit\"[]".into(),
        name => name.to_owned(),
    }
}

/// Returns the base type of a domain, or any other type unchanged.
fn base_type(type_info: &PgTypeInfo) -> &PgTypeInfo {
    match type_info.kind() {
        PgTypeKind::Domain(inner) => base_type(inner),
        _ => type_info,
    }
}

fn is_json(type_info: &PgTypeInfo) -> bool {
    matches!(base_type(type_info).name(), "JSON" | "JSONB")
}

/// Returns the value to store in place of the text `cell` in a column of this type, if it needs another.
pub(super) fn convert_cell(type_info: &PgTypeInfo, cell: &Value) -> Option<Value> {
    let reading = match base_type(type_info).name() {
        // The server writes this value in this way, so a copied row keeps it.
        "FLOAT4" | "FLOAT8" | "NUMERIC" if cell.as_str() == Some("NaN") => return None,
        "INT2" | "INT4" | "INT8" | "FLOAT4" | "FLOAT8" | "NUMERIC" => CellReading::Number,
        "BOOL" => CellReading::Boolean,
        "MONEY" | "UUID" | "DATE" | "TIME" | "TIMETZ" | "TIMESTAMP" | "TIMESTAMPTZ" | "INTERVAL" => {
            CellReading::Other
        }
        _ => return None,
    };
    reading.convert(cell)
}

/// Encodes `value` in the binary form of the type `name`, if that is supported. The inner `None` is null.
fn encode_binary(name: &str, value: &Value) -> Option<Option<Vec<u8>>> {
    let int = || value.as_i64();
    let bytes = match (name, value) {
        (_, Value::Null) => return Some(None),
        ("BOOL", Value::Bool(flag)) => vec![u8::from(*flag)],
        ("INT2", _) => i16::try_from(int()?).ok()?.to_be_bytes().into(),
        ("INT4", _) => i32::try_from(int()?).ok()?.to_be_bytes().into(),
        ("INT8", _) => int()?.to_be_bytes().into(),
        ("FLOAT8", _) => value.as_f64()?.to_be_bytes().into(),
        ("TEXT" | "VARCHAR" | "CHAR" | "NAME" | "UNKNOWN" | "CITEXT", Value::Str(text)) => {
            text.as_bytes().into()
        }
        ("BYTEA", Value::Bytes(bytes)) => bytes.to_vec(),
        _ => return None,
    };
    Some(Some(bytes))
}

/// Encodes `value` as text that the server parses as the given type.
///
/// # Errors
/// The same as [`to_text`].
pub(super) fn encode_text(type_info: &PgTypeInfo, value: &Value) -> Result<String> {
    match (value, base_type(type_info).kind()) {
        (Value::List(items), PgTypeKind::Array(item)) => array_literal(item, items),
        (Value::Array(array), PgTypeKind::Array(item)) => {
            let items: Vec<Value> = (0..array.len()).filter_map(|i| array.numbers().get(i)).collect();
            array_literal(item, &items)
        }
        (Value::Str(text), _) if is_json(type_info) && !is_json_document(text) => json(value),
        _ => to_text(value),
    }
}

/// Whether `text` holds a JSON object, array or string. `123` and `true` do not count: they are ordinary text as well.
fn is_json_document(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[', '"']) && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Encodes `items` as a PostgreSQL array literal.
fn array_literal(item: &PgTypeInfo, items: &[Value]) -> Result<String> {
    let mut text = String::from("{");
    for (index, value) in items.iter().enumerate() {
        if index > 0 {
            text.push(',');
        }
        match value {
            Value::Null => text.push_str("NULL"),
            Value::List(inner) if !is_json(item) => {
                text.push_str(&array_literal(item, inner)?);
            }
            value => {
                text.push('"');
                for character in encode_text(item, value)?.chars() {
                    if matches!(character, '"' | '\\') {
                        text.push('\\');
                    }
                    text.push(character);
                }
                text.push('"');
            }
        }
    }
    text.push('}');
    Ok(text)
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn arrays_are_quoted_so_that_no_item_ends_early() {
        let item = RawValue::type_info();
        let items = value!(["a,b", "\"}{\\", null, "", ["x", 1]]);
        let text = array_literal(&item, items.as_list().unwrap()).unwrap();
        assert_eq!(text, r#"{"a,b","\"}{\\",NULL,"",{"x","1"}}"#);
    }

    #[test]
    fn numbers_that_do_not_fit_are_left_to_the_server() {
        assert_eq!(encode_binary("INT2", &value!(40_000)), None);
        assert_eq!(encode_binary("INT4", &value!(7.0)), Some(Some(vec![0, 0, 0, 7])));
        assert_eq!(encode_binary("INT4", &value!(7.5)), None);
        assert_eq!(to_text(&value!(f64::INFINITY)).unwrap(), "Infinity");
        assert_eq!(to_text(&Value::bytes(vec![0_u8, 255])).unwrap(), "\\x00ff");
    }
}
