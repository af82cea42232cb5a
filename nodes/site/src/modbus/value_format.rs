//! Converts between the words of a register and its value.

use kailash_core::{
    Error, Result, Value,
    comparison::{as_number, display_value},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a value is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum DataType {
    /// A bit, or a register that is not zero.
    #[serde(alias = "boolean")]
    Bool,
    /// A signed integer in one register.
    #[serde(alias = "i16", alias = "s16")]
    Int16,
    /// An unsigned integer in one register.
    #[serde(alias = "u16", alias = "word")]
    Uint16,
    /// A signed integer in two registers.
    #[serde(alias = "i32", alias = "s32", alias = "dint")]
    Int32,
    /// An unsigned integer in two registers.
    #[serde(alias = "u32", alias = "dword")]
    Uint32,
    /// A signed integer in four registers.
    #[serde(alias = "i64", alias = "s64")]
    Int64,
    /// An unsigned integer in four registers.
    #[serde(alias = "u64")]
    Uint64,
    /// An IEEE 754 number in two registers.
    #[serde(alias = "f32", alias = "float", alias = "real")]
    Float32,
    /// An IEEE 754 number in four registers.
    #[serde(alias = "f64", alias = "double")]
    Float64,
    /// Text in `length` registers.
    #[serde(alias = "text")]
    String,
}

impl DataType {
    /// Returns the number of registers, unless it varies.
    pub(super) fn words(self) -> Option<u16> {
        match self {
            Self::Bool | Self::Int16 | Self::Uint16 => Some(1),
            Self::Int32 | Self::Uint32 | Self::Float32 => Some(2),
            Self::Int64 | Self::Uint64 | Self::Float64 => Some(4),
            Self::String => None,
        }
    }

    fn is_signed(self) -> bool {
        matches!(self, Self::Int16 | Self::Int32 | Self::Int64)
    }
}

/// The order in which the bytes of a value arrive, where A is the most significant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum ByteOrder {
    #[default]
    Abcd,
    Cdab,
    Badc,
    Dcba,
}

/// The layout and the scaling of a value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct ValueFormat {
    pub(super) data_type: DataType,
    pub(super) words: u16,
    pub(super) order: ByteOrder,
    /// The bit that is the value, from 0 for the least significant.
    pub(super) bit: Option<u8>,
    /// The factor and the offset.
    pub(super) scaling: Option<(f64, f64)>,
    /// The bits with which the machine says that it has no value.
    pub(super) invalid: Option<u64>,
}

impl ValueFormat {
    /// Converts between the order on the line and the most significant byte first. Text has no order of words.
    fn reorder(&self, words: &[u16]) -> impl Iterator<Item = u16> {
        let swaps_bytes = matches!(self.order, ByteOrder::Badc | ByteOrder::Dcba);
        let swaps_words =
            matches!(self.order, ByteOrder::Cdab | ByteOrder::Dcba) && self.data_type != DataType::String;
        (0..words.len()).map(move |index| {
            let word = words[if swaps_words { words.len() - 1 - index } else { index }];
            if swaps_bytes { word.swap_bytes() } else { word }
        })
    }

    fn bits(&self) -> u32 {
        16 * u32::from(self.words)
    }

    /// Returns the value of `words`, or `None` if they say that there is none.
    pub(super) fn decode(&self, words: &[u16]) -> Option<Value> {
        if self.data_type == DataType::String {
            return Some(decode_text(self.reorder(words).flat_map(u16::to_be_bytes)));
        }
        let raw = self.reorder(words).fold(0, |raw, word| raw << 16 | u64::from(word));
        let unused = 64 - self.bits();
        if self.invalid.is_some_and(|invalid| invalid << unused == raw << unused) {
            return None;
        }
        let value = match (self.bit, self.data_type) {
            (Some(bit), _) => Value::Bool(raw >> bit & 1 == 1),
            (_, DataType::Bool) => Value::Bool(raw != 0),
            (_, DataType::Float32) => Value::Float(crate::reading::widened(f32::from_bits(raw as u32))),
            (_, DataType::Float64) => Value::Float(f64::from_bits(raw)),
            _ if self.data_type.is_signed() => Value::Int((raw << unused).cast_signed() >> unused),
            _ => Value::from(raw),
        };
        let value = match self.scaling {
            Some((scale, offset)) => Value::Float(scaled(value.as_f64()?, scale, offset)),
            None => value,
        };
        Some(value).filter(|value| !matches!(value, Value::Float(number) if !number.is_finite()))
    }

    /// Returns the words for `value`. A bit is returned in its place, among zeros.
    ///
    /// # Errors
    /// Code `modbus.value`.
    pub(super) fn encode(&self, value: &Value) -> Result<Vec<u16>> {
        let refuse =
            |reason: String| Error::invalid("modbus.value", format!("{} {reason}", display_value(value)));
        let raw = match self.data_type {
            DataType::String => {
                let length = 2 * usize::from(self.words);
                let text = value.as_str().filter(|text| text.len() <= length);
                let mut bytes = text
                    .ok_or_else(|| refuse(format!("is not a text of up to {length} bytes")))?
                    .as_bytes()
                    .to_vec();
                bytes.resize(length, 0);
                let words: Vec<u16> =
                    bytes.as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair)).collect();
                return Ok(self.reorder(&words).collect());
            }
            _ if self.bit.is_some() || self.data_type == DataType::Bool => {
                let flag =
                    value.as_bool().map(u64::from).or_else(|| value.as_u64().filter(|flag| *flag <= 1));
                flag.ok_or_else(|| refuse("is neither true nor false".to_owned()))? << self.bit.unwrap_or(0)
            }
            _ => {
                let number = as_number(value).ok_or_else(|| refuse("is not a number".to_owned()))?;
                let kind = format!("{:?}", self.data_type).to_lowercase();
                self.encode_number(&number).ok_or_else(|| refuse(format!("is beyond the range of {kind}")))?
            }
        };
        let words: Vec<u16> = (0..self.words).rev().map(|index| (raw >> (16 * index)) as u16).collect();
        Ok(self.reorder(&words).collect())
    }

    fn encode_number(&self, number: &Value) -> Option<u64> {
        let (scale, offset) = self.scaling.unwrap_or((1.0, 0.0));
        let unscaled = Some((number.as_f64()? - offset) / scale).filter(|number| number.is_finite())?;
        let whole = match (self.data_type, number, self.scaling) {
            (DataType::Float64, ..) => return Some(unscaled.to_bits()),
            (DataType::Float32, ..) => {
                return Some(unscaled as f32)
                    .filter(|number| number.is_finite())
                    .map(|number| number.to_bits().into());
            }
            // A float would lose the last digits of a large counter.
            (_, Value::Int(whole), None) => i128::from(*whole),
            (_, Value::UInt(whole), None) => i128::from(*whole),
            _ => unscaled.round() as i128,
        };
        let count = 1_i128 << self.bits();
        let lowest = if self.data_type.is_signed() { -count / 2 } else { 0 };
        (lowest..lowest + count).contains(&whole).then_some(whole as u64)
    }
}

/// Divides by 10 instead of multiplying by 0.1, so that 2301 becomes 230.1 and not 230.10000000000002.
fn scaled(raw: f64, scale: f64, offset: f64) -> f64 {
    let divisor = scale.recip().round();
    if divisor.recip() == scale { (raw + offset * divisor) / divisor } else { raw * scale + offset }
}

/// Reads UTF-8, or else Latin-1, up to the first zero byte and without the spaces that pad it.
fn decode_text(bytes: impl Iterator<Item = u8>) -> Value {
    let mut bytes: Vec<u8> = bytes.collect();
    // Some machines put one character in each register.
    if bytes.iter().step_by(2).all(|byte| *byte == 0) {
        bytes = bytes.into_iter().skip(1).step_by(2).collect();
    }
    bytes.truncate(bytes.iter().position(|byte| *byte == 0).unwrap_or(bytes.len()));
    let text = String::from_utf8(bytes)
        .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect());
    text.trim_end().into()
}

#[cfg(test)]
mod tests {
    use kailash_core::value;
    use proptest::prelude::*;

    use super::{ByteOrder::*, DataType::*, *};

    fn format(data_type: DataType, order: ByteOrder) -> ValueFormat {
        ValueFormat {
            data_type,
            words: data_type.words().unwrap_or(3),
            order,
            bit: None,
            scaling: None,
            invalid: None,
        }
    }

    #[test]
    fn values_have_their_words_in_each_order() {
        let tenths = ValueFormat { scaling: Some((0.1, -40.0)), ..format(Int16, Abcd) };
        let cases: [(_, &[u16], _); 12] = [
            (format(Float32, Abcd), &[0x4366, 0x199A], value!(230.1)),
            (format(Float32, Cdab), &[0x199A, 0x4366], value!(230.1)),
            (format(Float32, Badc), &[0x6643, 0x9A19], value!(230.1)),
            (format(Float32, Dcba), &[0x9A19, 0x6643], value!(230.1)),
            (format(Float64, Cdab), &[0, 0, 0, 0xC004], value!(-2.5)),
            (format(Int32, Cdab), &[0xFFFE, 0xFFFF], value!(-2)),
            (format(Uint64, Abcd), &[0xFFFF, 0xFFFF, 0xFFFF, 0xFFFE], Value::from(u64::MAX - 1)),
            (format(Uint16, Badc), &[0x0100], value!(1)),
            (format(String, Cdab), &[0x4142, 0x4300, 0], value!("ABC")),
            (format(String, Badc), &[0x4241, 0x0043, 0], value!("ABC")),
            (tenths, &[653], value!(25.3)),
            (ValueFormat { bit: Some(17), ..format(Uint32, Cdab) }, &[0, 2], value!(true)),
        ];
        for (format, words, value) in cases {
            assert_eq!(format.decode(words), Some(value.clone()), "{format:?}");
            assert_eq!(format.encode(&value).unwrap(), words, "{format:?}");
        }
        assert_eq!(format(String, Abcd).decode(&[0x41, 0xB0, 0x20]), Some(value!("A°")));
    }

    #[test]
    fn sentinel_and_nan_are_no_values() {
        assert_eq!(format(Float32, Abcd).decode(&[0x7FC0, 0]), None);
        for invalid in [0x8000, (-32768_i64).cast_unsigned()] {
            let format = ValueFormat { invalid: Some(invalid), ..format(Int16, Abcd) };
            assert_eq!([format.decode(&[0x8000]), format.decode(&[1])], [None, Some(value!(1))]);
        }
    }

    #[test]
    fn value_that_does_not_fit_is_refused() {
        for (data_type, value) in [
            (Uint16, value!(-1)),
            (Uint16, value!(65535.5)),
            (Int16, value!(32768)),
            (Uint64, value!(1e30)),
            (Float32, value!(1e39)),
            (Float64, value!(null)),
            (Bool, value!(2)),
            (String, value!("seven b")),
        ] {
            assert_eq!(
                format(data_type, Abcd).encode(&value).unwrap_err().code(),
                "modbus.value",
                "{value:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn number_that_was_read_is_written_as_the_same_words(
            data_type in prop::sample::select(&[Int16, Uint16, Int32, Uint32, Int64, Uint64, Float32, Float64][..]),
            order in prop::sample::select(&[Abcd, Cdab, Badc, Dcba][..]),
            words in any::<[u16; 4]>(),
        ) {
            let format = format(data_type, order);
            let words = &words[..format.words.into()];
            if let Some(value) = format.decode(words) {
                prop_assert_eq!(format.encode(&value).unwrap(), words);
            }
        }
    }
}
