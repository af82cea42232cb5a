//! A named value of a machine, and the ways in which manuals write its address.

use std::fmt;

use kailash_core::{Error, Result, Text, Value, comparison::display_value, node::Role};
use schemars::JsonSchema;
use serde::Deserialize;

use super::value_format::{ByteOrder, DataType, ValueFormat};

/// The most registers in one request that writes.
const MAX_TEXT_WORDS: u16 = 123;

/// The four address spaces of a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum RegisterTable {
    /// Bits that can be written.
    Coil,
    /// Bits that can only be read.
    Discrete,
    /// Registers that can only be read.
    Input,
    /// Registers that can be written.
    Holding,
}

impl RegisterTable {
    pub(super) fn has_bits(self) -> bool {
        matches!(self, Self::Coil | Self::Discrete)
    }
}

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
    /// The factor from the raw number to the value.
    scale: Option<f64>,
    /// What is added after `scale`.
    offset: Option<f64>,
    /// The raw number with which the machine says that it has no value, such as -9999 or the bits `"0xFFFF"`.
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
}

/// A register with the address that is sent.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Register {
    pub(super) name: Text,
    pub(super) unit_id: u8,
    pub(super) table: RegisterTable,
    pub(super) address: u16,
    pub(super) format: ValueFormat,
}

impl Register {
    /// Returns the address after its last word.
    pub(super) fn end(&self) -> u32 {
        u32::from(self.address) + u32::from(self.format.words)
    }
}

impl fmt::Display for Register {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let table = format!("{:?}", self.table).to_lowercase();
        write!(f, "`{}` ({table} {}, counted from 0)", self.name, self.address)
    }
}

/// Reads an integer, or its decimal or hexadecimal text. Negative ones become their two's complement.
fn integer(value: &Value) -> Option<u64> {
    let Some(text) = value.as_str().map(|text| text.trim().to_lowercase()) else {
        return value.as_u64().or_else(|| value.as_i64().map(i64::cast_unsigned));
    };
    match text.strip_prefix("0x").or_else(|| text.strip_suffix('h')) {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok().or_else(|| text.parse().ok().map(i64::cast_unsigned)),
    }
}

/// Returns the bits of `number` as a `data_type`. Hexadecimal text gives them directly.
fn raw_bits(number: &Value, data_type: DataType) -> Option<u64> {
    let decimal = number.as_f64().or_else(|| number.as_str()?.trim().parse().ok());
    match (data_type, decimal) {
        (DataType::Float32, Some(decimal)) => Some((decimal as f32).to_bits().into()),
        (DataType::Float64, Some(decimal)) => Some(decimal.to_bits()),
        _ => integer(number),
    }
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

impl RegisterConfig {
    /// # Errors
    /// Code `modbus.register`.
    pub(super) fn resolve(&self, defaults: RegisterDefaults) -> Result<Register> {
        let (table, address) = self.locate(defaults.numbering)?;
        let format = self.format(table, defaults.order)?;
        let fits = |address: &u16| address.checked_add(format.words - 1).is_some();
        let address = u16::try_from(address)
            .ok()
            .filter(fits)
            .ok_or_else(|| self.error("lies beyond the last address"))?;
        Ok(Register {
            name: self.name.as_str().into(),
            unit_id: self.unit_id.unwrap_or(defaults.unit_id),
            table,
            address,
            format,
        })
    }

    fn error(&self, problem: &str) -> Error {
        Error::invalid("modbus.register", format!("the register `{}` {problem}", self.name))
    }

    fn locate(&self, numbering: Option<u32>) -> Result<(RegisterTable, u64)> {
        let invalid = |problem: &str| {
            self.error(&format!("has the address {}, {problem}", display_value(&self.address)))
        };
        let address = integer(&self.address).ok_or_else(|| invalid("which is not a whole number"))?;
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
        let has_bits = !matches!(data_type, DataType::Float32 | DataType::Float64 | DataType::String);
        if self.bit.is_some_and(|bit| !has_bits || u16::from(bit) >= 16 * words) {
            return Err(self.error("has a `bit` that its type lacks"));
        }
        let scaling = Some((self.scale.unwrap_or(1.0), self.offset.unwrap_or(0.0)))
            .filter(|scaling| *scaling != (1.0, 0.0));
        let is_number = self.bit.is_none() && !matches!(data_type, DataType::Bool | DataType::String);
        if scaling.is_some_and(|(scale, offset)| !is_number || !scale.is_normal() || !offset.is_finite()) {
            return Err(self
                .error("cannot be scaled like that")
                .with_hint("`scale` must not be 0, and applies to numbers"));
        }
        let invalid = self.invalid.as_ref().map(|raw| {
            raw_bits(raw, data_type).ok_or_else(|| self.error("needs a number of its type as `invalid`"))
        });
        let order = self.order.unwrap_or(order);
        Ok(ValueFormat { data_type, words, order, bit: self.bit, scaling, invalid: invalid.transpose()? })
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::{RegisterTable::*, *};

    fn resolve(numbering: Option<u32>, mut config: Value) -> Result<Register> {
        if let Value::Map(fields) = &mut config {
            std::sync::Arc::make_mut(fields).insert("name", "x");
        }
        let config: RegisterConfig = kailash_core::from_value(&config).unwrap();
        config.resolve(RegisterDefaults { numbering, order: ByteOrder::Abcd, unit_id: 1 })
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
        for invalid in [value!(-9999), value!("-9999.0"), value!("0xC61C3C00")] {
            let register =
                resolve(None, value!({"address": 0, "type": "float32", "invalid": invalid})).unwrap();
            assert_eq!(register.format.decode(&[0xC61C, 0x3C00]), None);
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
        ] {
            let error = resolve(numbering, config).unwrap_err();
            assert!(error.message().contains(problem), "{error}");
        }
    }
}
