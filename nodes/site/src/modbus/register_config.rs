//! A register as a config describes it, with the ways in which manuals write its address.

use std::{collections::HashMap, sync::Arc};

use kailash_core::{Error, Result, Text, Value, comparison::display_value, node::Role};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    register::{Register, RegisterTable, ScaleFactor},
    value_format::{ByteOrder, DataType, InvalidMarker, RegisterByte, ValueFormat, ValuePart},
};
use crate::{
    number_format::{NumberEncoding, NumberFormat, Scaling},
    table_file::PointConfig,
};

/// The most registers in one request that writes.
const MAX_TEXT_WORDS: u16 = 123;

/// One value of a machine.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RegisterConfig {
    /// The name of its readings.
    #[schemars(transform = Role::Data)]
    name: String,
    /// The address in the node's `numbering`: a number, or text such as `0x1F`.
    #[schemars(transform = Role::Data)]
    address: Value,
    /// The table [default: holding, or what `numbering: 40001` says].
    table: Option<RegisterTable>,
    /// The type [default: uint16, or bool for a coil and a discrete input].
    #[serde(rename = "type")]
    data_type: Option<DataType>,
    /// The number of registers of a `string`.
    length: Option<u16>,
    /// The bit of an integer that is the value, from 0 for the least significant.
    bit: Option<u8>,
    /// The half of its register that an `int8` or a `uint8` has [default: low].
    byte: Option<RegisterByte>,
    /// The name of the register with the power of ten by which the raw number is multiplied, as in SunSpec.
    #[schemars(transform = Role::Data)]
    scale_factor: Option<String>,
    /// The factor from the raw number to the value.
    scale: Option<f64>,
    /// What is added after `scale`.
    offset: Option<f64>,
    /// The raw number or the text with which the machine says that it has no value, such as -9999 or the bits `0xFFFF`,
    /// or a list of them.
    #[schemars(transform = Role::Data)]
    invalid: Option<Value>,
    /// The order of its bytes [default: that of the node].
    order: Option<ByteOrder>,
    /// The id of its unit [default: that of the node].
    unit_id: Option<u8>,
}

/// The settings of a node that apply to all its registers.
#[derive(Clone, Copy, Debug)]
pub(super) struct RegisterDefaults {
    pub(super) numbering: Option<u32>,
    pub(super) order: ByteOrder,
    pub(super) unit_id: u8,
    /// Whether the unit id 0 addresses all units, none of which answers.
    pub(super) has_broadcast: bool,
}

/// Reads an integer, or its decimal or hexadecimal text.
fn integer(value: &Value) -> Option<i128> {
    let Some(text) = value.as_str().map(|text| text.trim().to_lowercase()) else {
        return value.as_u64().map(i128::from).or_else(|| value.as_i64().map(i128::from));
    };
    match text.strip_prefix("0x").or_else(|| text.strip_suffix('h')) {
        Some(digits) => u64::from_str_radix(digits, 16).ok().map(i128::from),
        None => text.parse().ok(),
    }
}

/// Returns what one `entry` of `invalid` stands for in `format`. That is nothing if it cannot occur there.
///
/// YAML makes a number of `0x7F7FFFFF`, so a whole number stands both for itself and for its bits.
fn invalid_markers(entry: &Value, format: &ValueFormat) -> Vec<InvalidMarker> {
    let mut markers = Vec::new();
    let count = 1_i128 << format.raw_bits();
    let encoding = format.data_type.encoding();
    let has_own_numbers = matches!(encoding, Some(NumberEncoding::Float | NumberEncoding::Bcd));
    let lowest = if has_own_numbers { 0 } else { -count / 2 };
    if let Some(whole) = integer(entry)
        && (lowest..count).contains(&whole)
    {
        markers.push(InvalidMarker::Bits(whole.rem_euclid(count) as u64));
    }

    if let Some(encoding) = encoding
        && has_own_numbers
    {
        let number = NumberFormat { encoding, bits: format.raw_bits(), scaling: None };
        let is_rounded = encoding == NumberEncoding::Bcd && integer(entry).is_none();
        if let Ok(bits) = number.encode(entry)
            && !is_rounded
        {
            markers.push(InvalidMarker::Bits(bits));
        }
    }

    if format.data_type == DataType::String {
        match entry {
            Value::Str(text) if !text.starts_with("0x") => {
                markers.push(InvalidMarker::Text(text.trim_end().into()));
            }
            Value::Int(number) => markers.push(InvalidMarker::Text(number.to_string().into())),
            _ => {}
        }
    }
    markers
}

/// Returns whether `entry` is a text such as `NaN` or `-inf`.
fn is_non_finite(entry: &Value) -> bool {
    let Some(text) = entry.as_str() else { return false };
    text.trim().parse().is_ok_and(|number: f64| !number.is_finite())
}

/// Splits an address of five or six digits, whose first names the table.
fn split_reference(address: u64) -> Option<(RegisterTable, u64)> {
    let base = if address > 99_999 { 100_000 } else { 10_000 };
    let table = match address / base {
        0 => RegisterTable::Coil,
        1 => RegisterTable::Discrete,
        3 => RegisterTable::Input,
        4 => RegisterTable::Holding,
        _ => return None,
    };
    Some((table, (address % base).checked_sub(1)?))
}

fn register_error(name: &str, problem: &str) -> Error {
    Error::invalid("modbus.register", format!("the register `{name}` {problem}"))
}

impl PointConfig for RegisterConfig {
    type Point = Register;
    type Defaults = RegisterDefaults;

    const KEYS: &'static [&'static str] = &[
        "name",
        "address",
        "table",
        "type",
        "length",
        "bit",
        "byte",
        "scale_factor",
        "scale",
        "offset",
        "invalid",
        "order",
        "unit_id",
    ];

    fn resolve(&self, defaults: RegisterDefaults) -> Result<Register> {
        let (table, address) = self.locate(defaults.numbering)?;
        let format = self.format(table, defaults.order)?;
        let fits = |address: &u16| address.checked_add(format.words - 1).is_some();
        let address = u16::try_from(address)
            .ok()
            .filter(fits)
            .ok_or_else(|| self.error("lies beyond the last address"))?;

        let unit_id = self.unit_id.unwrap_or(defaults.unit_id);
        if unit_id == 0 && defaults.has_broadcast {
            return Err(self.error("has `unit_id` 0, which on RTU and ASCII is a broadcast"));
        }
        let scale_factor = self.scale_factor.clone().map(ScaleFactor::Name);
        Ok(Register { name: self.name.as_str().into(), unit_id, table, address, format, scale_factor })
    }

    fn link(registers: &mut [Register]) -> Result<()> {
        let names = registers.iter().map(|register| register.name.clone());
        let positions: HashMap<Text, usize> = names.zip(0..).collect();
        for index in 0..registers.len() {
            let register = &registers[index];
            let Some(ScaleFactor::Name(name)) = &register.scale_factor else { continue };
            let invalid = |problem: &str| {
                register_error(&register.name, &format!("has the `scale_factor` `{name}`, {problem}"))
            };

            let Some(position) = positions.get(&Text::from(name.as_str())) else {
                return Err(invalid("which is no register")
                    .with_hint("list that register too, with the type `sunssf`"));
            };
            let factor = &registers[*position];
            if (factor.unit_id, factor.table) != (register.unit_id, register.table) {
                return Err(invalid("which is in another unit or table"));
            }
            let is_signed = factor.format.data_type.encoding() == Some(NumberEncoding::Signed);
            if !is_signed
                || factor.format.words != 1
                || factor.format.scaling.is_some()
                || factor.scale_factor.is_some()
            {
                return Err(invalid("which is no power of ten")
                    .with_hint("give it the type `sunssf`, without scaling"));
            }
            registers[index].scale_factor = Some(ScaleFactor::Register(Arc::new(factor.clone())));
        }
        Ok(())
    }
}

impl RegisterConfig {
    fn error(&self, problem: &str) -> Error {
        register_error(&self.name, problem)
    }

    fn locate(&self, numbering: Option<u32>) -> Result<(RegisterTable, u64)> {
        let invalid = |problem: &str| {
            self.error(&format!("has the address {}, {problem}", display_value(&self.address)))
        };
        let address = integer(&self.address).ok_or_else(|| invalid("which is not a whole number"))?;
        let address = u64::try_from(address).map_err(|_| self.error("lies beyond the last address"))?;
        let table = self.table.unwrap_or(RegisterTable::Holding);
        match (numbering, split_reference(address)) {
            (None, Some((implied, _))) if implied != RegisterTable::Coil && self.table.is_none_or(|table| table == implied) => {
                Err(invalid("whose first digit may name its table")
                    .with_hint("if it does, set `numbering: 40001`; otherwise `numbering: 0` or `numbering: 1`"))
            }
            (None | Some(0), _) => Ok((table, address)),
            (Some(1), _) => Ok((table, address.checked_sub(1).ok_or_else(|| invalid("but `numbering` is 1"))?)),
            (Some(40001), Some((implied, offset))) if self.table.is_none_or(|table| table == implied) => Ok((implied, offset)),
            (Some(40001), _) => Err(invalid("which is not one of its table with `numbering: 40001`")
                .with_hint("coils start at 1, discrete inputs at 10001, input registers at 30001, holding registers at 40001")),
            (Some(other), _) => {
                Err(Error::invalid("config.invalid", format!("`numbering` must be 0, 1 or 40001, not {other}")))
            }
        }
    }

    fn format(&self, table: RegisterTable, order: ByteOrder) -> Result<ValueFormat> {
        let data_type =
            self.data_type.unwrap_or(if table.has_bits() { DataType::Bool } else { DataType::Uint16 });
        let words = match (data_type.words(), self.length) {
            (Some(words), length) if length.is_none_or(|length| length == words) => words,
            (Some(_), _) => return Err(self.error("has another `length` than its type")),
            (None, Some(length @ 1..=MAX_TEXT_WORDS)) => length,
            (None, _) => {
                return Err(self.error(&format!("needs a `length` of 1 to {MAX_TEXT_WORDS} registers")));
            }
        };
        if table.has_bits() && (data_type != DataType::Bool || self.bit.is_some()) {
            return Err(self
                .error("is a single bit, so its type must be `bool`")
                .with_hint("check `table` and `numbering`"));
        }

        let scaling = Scaling::new(self.scale, self.offset);
        let is_number = self.bit.is_none() && data_type.encoding().is_some();
        let is_scaled = scaling.is_some() || self.scale_factor.is_some();
        if is_scaled && !is_number || scaling.is_some_and(|scaling| !scaling.is_reversible()) {
            return Err(self
                .error("cannot be scaled like that")
                .with_hint("`scale` must not be 0, and applies to numbers"));
        }

        let part = self.part(data_type, words)?;
        let mut format =
            ValueFormat { words, part, scaling, ..ValueFormat::new(data_type, self.order.unwrap_or(order)) };
        format.invalid = self.invalid(&format)?.into();
        if table.has_bits()
            && format.invalid.iter().any(|marker| !matches!(marker, InvalidMarker::Bits(0 | 1)))
        {
            return Err(self.error("is a single bit, so it cannot hold its `invalid`"));
        }
        Ok(format)
    }

    fn part(&self, data_type: DataType, words: u16) -> Result<ValuePart> {
        let is_byte = matches!(data_type, DataType::Int8 | DataType::Uint8);
        if self.byte.is_some() && !is_byte {
            return Err(self.error("has a `byte`, so its type must be `int8` or `uint8`"));
        }

        let is_integer = data_type == DataType::Bool
            || matches!(data_type.encoding(), Some(NumberEncoding::Signed | NumberEncoding::Unsigned));
        match self.bit {
            Some(bit) if is_integer && !is_byte && u16::from(bit) < 16 * words => Ok(ValuePart::Bit(bit)),
            Some(_) => Err(self
                .error("has a `bit` that its type lacks")
                .with_hint("`bit` applies to integers of 16 bits and more")),
            None if is_byte => Ok(ValuePart::Byte(self.byte.unwrap_or(RegisterByte::Low))),
            None => Ok(ValuePart::Whole),
        }
    }

    fn invalid(&self, format: &ValueFormat) -> Result<Vec<InvalidMarker>> {
        let Some(invalid) = &self.invalid else { return Ok(Vec::new()) };
        let entries = match invalid.as_list() {
            Some(entries) => entries,
            None => std::slice::from_ref(invalid),
        };

        let mut markers = Vec::new();
        for entry in entries {
            // A float that is not finite is bad without a marker.
            if format.data_type.encoding() == Some(NumberEncoding::Float) && is_non_finite(entry) {
                continue;
            }

            let meanings = invalid_markers(entry, format);
            if meanings.is_empty() {
                return Err(self
                    .error(&format!("has {} as `invalid`, which its type cannot hold", display_value(entry)))
                    .with_hint(
                        "write the raw number before scaling, or the bits of a number or of one register",
                    ));
            }
            markers.extend(meanings);
        }
        Ok(markers)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::{RegisterTable::*, *};

    fn resolve(numbering: Option<u32>, mut config: Value) -> Result<Register> {
        if let Value::Map(fields) = &mut config {
            Arc::make_mut(fields).insert("name", "x");
        }
        let config: RegisterConfig = kailash_core::from_value(&config).unwrap();
        config.resolve(RegisterDefaults {
            numbering,
            order: ByteOrder::Abcd,
            unit_id: 1,
            has_broadcast: false,
        })
    }

    #[test]
    fn addresses_count_from_0_from_1_or_from_40001() {
        for (numbering, config, expected) in [
            (None, value!({"address": 0}), (Holding, 0)),
            (None, value!({"address": "0x1F", "table": "input"}), (Input, 31)),
            (Some(0), value!({"address": 40001}), (Holding, 40001)),
            (Some(1), value!({"address": "0010h", "table": "coil"}), (Coil, 15)),
            (Some(1), value!({"address": 65536}), (Holding, 65535)),
            (Some(40001), value!({"address": "00001"}), (Coil, 0)),
            (Some(40001), value!({"address": 10002}), (Discrete, 1)),
            (Some(40001), value!({"address": 30003}), (Input, 2)),
            (Some(40001), value!({"address": 465_536}), (Holding, 65535)),
        ] {
            let register = resolve(numbering, config.clone()).unwrap();
            assert_eq!((register.table, register.address), expected, "{config:?}");
        }
    }

    #[test]
    fn invalid_value_of_a_float_is_a_number_or_its_bits() {
        for invalid in [
            value!(-9999),
            value!("-9999.0"),
            value!("0xC61C3C00"),
            value!(0xC61C_3C00_u32),
            value!([1, (-9999)]),
        ] {
            let register =
                resolve(None, value!({"address": 0, "type": "float32", "invalid": invalid})).unwrap();
            assert_eq!(register.format.decode(&[0xC61C, 0x3C00]), None);
        }
    }

    #[test]
    fn invalid_value_of_a_float_may_be_nan_or_infinite() {
        for invalid in [value!("NaN"), value!("inf"), value!(["nan", "-inf"])] {
            let config = value!({"address": 0, "type": "float32", "invalid": invalid});
            let format = resolve(None, config).unwrap().format;

            assert_eq!(format.decode(&[0x7FC0, 0]), None);
            assert_eq!(format.decode(&[0, 0]), Some(value!(0.0)));
        }
    }

    #[test]
    fn doubtful_register_is_refused() {
        for (numbering, config, problem) in [
            (None, value!({"address": 40001}), "first digit"),
            (None, value!({"address": 65535, "type": "float32"}), "beyond the last"),
            (None, value!({"address": (-1)}), "beyond the last"),
            (Some(1), value!({"address": 0}), "`numbering` is 1"),
            (Some(40001), value!({"address": 40000}), "not one of its table"),
            (Some(40001), value!({"address": 30001, "table": "holding"}), "not one of its table"),
            (Some(40001), value!({"address": 7, "type": "float32"}), "single bit"),
            (None, value!({"address": 0, "type": "string"}), "needs a `length`"),
            (None, value!({"address": 0, "length": 2}), "another `length`"),
            (None, value!({"address": 0, "bit": 16}), "`bit`"),
            (None, value!({"address": 0, "scale": 0}), "cannot be scaled"),
            (None, value!({"address": 0, "table": "coil", "invalid": 255}), "cannot hold"),
            (None, value!({"address": 0, "invalid": "NaN"}), "cannot hold"),
            (None, value!({"address": 0, "byte": "high"}), "`int8` or `uint8`"),
            (None, value!({"address": 0, "invalid": "0xFFFFFFFF"}), "cannot hold"),
            (None, value!({"address": 0, "invalid": [1, (-40000)]}), "cannot hold"),
            (None, value!({"address": 0, "invalid": (-999.9), "scale": 0.1}), "cannot hold"),
        ] {
            let error = resolve(numbering, config).unwrap_err();
            assert!(error.message().contains(problem), "{error}");
        }
    }

    #[test]
    fn invalid_applies_to_every_type() {
        let cases: [(Value, &[u16]); 6] = [
            (value!({"type": "string", "length": 2, "invalid": "N/A"}), &[0x4E2F, 0x4100]),
            (value!({"type": "string", "length": 2, "invalid": "0xFFFF"}), &[0xFFFF, 0xFFFF]),
            (value!({"type": "int16", "invalid": [32767, "0x8000"]}), &[0x8000]),
            (value!({"type": "int8", "byte": "high", "invalid": (-128)}), &[0x8012]),
            (value!({"type": "bcd16", "invalid": 9999}), &[0x9999]),
            (value!({"type": "uint48", "invalid": (-1)}), &[0xFFFF; 3]),
        ];
        for (config, words) in cases {
            let mut fields = config.into_map().unwrap();
            fields.insert("address", 0);
            let format = resolve(None, fields.into()).unwrap().format;

            assert_eq!(format.decode(words), None, "{format:?}");
            assert!(format.decode(&vec![0x3131; words.len()]).is_some(), "{format:?}");
        }
    }
}
