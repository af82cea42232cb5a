//! Converts between the words of a register and its value.

use std::sync::Arc;

use kailash_core::{Error, Result, Text, Value, comparison::display_value};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::number_format::{NumberEncoding, NumberFormat, Scaling, as_flag};

/// SunSpec allows powers of ten up to this one, with either sign.
const MAX_EXPONENT: u64 = 10;

/// How a value is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum DataType {
    /// A bit, or a register that is not zero.
    #[serde(alias = "boolean")]
    Bool,
    /// A signed integer in one `byte` of a register.
    Int8,
    /// An unsigned integer in one `byte` of a register.
    Uint8,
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
    /// A signed integer in three registers.
    Int48,
    /// An unsigned integer in three registers.
    Uint48,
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
    /// Four decimal digits in one register.
    Bcd16,
    /// Eight decimal digits in two registers.
    Bcd32,
    /// Twelve decimal digits in three registers.
    Bcd48,
    /// Sixteen decimal digits in four registers.
    Bcd64,
    /// A scale factor of SunSpec: a power of ten from -10 to 10.
    Sunssf,
    /// Text in `length` registers.
    #[serde(alias = "text")]
    String,
}

impl DataType {
    /// Returns the number of registers, unless it varies.
    pub(super) fn words(self) -> Option<u16> {
        match self {
            Self::Bool
            | Self::Int8
            | Self::Uint8
            | Self::Int16
            | Self::Uint16
            | Self::Bcd16
            | Self::Sunssf => Some(1),
            Self::Int32 | Self::Uint32 | Self::Float32 | Self::Bcd32 => Some(2),
            Self::Int48 | Self::Uint48 | Self::Bcd48 => Some(3),
            Self::Int64 | Self::Uint64 | Self::Float64 | Self::Bcd64 => Some(4),
            Self::String => None,
        }
    }

    /// Returns the encoding of a number.
    pub(super) fn encoding(self) -> Option<NumberEncoding> {
        match self {
            Self::Int8 | Self::Int16 | Self::Int32 | Self::Int48 | Self::Int64 | Self::Sunssf => {
                Some(NumberEncoding::Signed)
            }
            Self::Uint8 | Self::Uint16 | Self::Uint32 | Self::Uint48 | Self::Uint64 => {
                Some(NumberEncoding::Unsigned)
            }
            Self::Float32 | Self::Float64 => Some(NumberEncoding::Float),
            Self::Bcd16 | Self::Bcd32 | Self::Bcd48 | Self::Bcd64 => Some(NumberEncoding::Bcd),
            Self::Bool | Self::String => None,
        }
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

/// One half of a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum RegisterByte {
    /// The bits 0 to 7.
    Low,
    /// The bits 8 to 15.
    High,
}

/// How much of its registers a value takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValuePart {
    Whole,
    /// One bit, from 0 for the least significant.
    Bit(u8),
    Byte(RegisterByte),
}

/// How a machine says that it has no value.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum InvalidMarker {
    /// The bits of a number, or those of each register of a text.
    Bits(u64),
    Text(Text),
}

/// The layout and the scaling of a value.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ValueFormat {
    pub(super) data_type: DataType,
    pub(super) words: u16,
    pub(super) order: ByteOrder,
    pub(super) part: ValuePart,
    pub(super) scaling: Option<Scaling>,
    pub(super) invalid: Arc<[InvalidMarker]>,
}

impl ValueFormat {
    /// Returns the format of an unscaled value that fills its registers.
    pub(super) fn new(data_type: DataType, order: ByteOrder) -> Self {
        let words = data_type.words().unwrap_or(1);
        Self { data_type, words, order, part: ValuePart::Whole, scaling: None, invalid: Arc::default() }
    }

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

    /// Returns the width of the number that is compared with `invalid`.
    pub(super) fn raw_bits(&self) -> u32 {
        match self.part {
            ValuePart::Byte(_) => 8,
            _ if self.data_type == DataType::String => 16,
            _ => 16 * u32::from(self.words),
        }
    }

    fn number(&self) -> Option<NumberFormat> {
        Some(NumberFormat {
            encoding: self.data_type.encoding()?,
            bits: self.raw_bits(),
            scaling: self.scaling,
        })
    }

    /// Returns this format with the scale factor in `words`, or `None` if they have none.
    pub(super) fn with_factor(&self, factor: &Self, words: &[u16]) -> Option<Self> {
        let exponent = factor.decode(words).filter(is_exponent)?.as_i64()?;
        let power = 10_u64.pow(exponent.unsigned_abs() as u32) as f64;
        let mut scaling = self.scaling.unwrap_or(Scaling::NEUTRAL);
        scaling.scale = if exponent < 0 { scaling.scale / power } else { scaling.scale * power };
        Some(Self { scaling: Some(scaling), ..self.clone() })
    }

    /// Returns the value of `words`, or `None` if they say that there is none.
    pub(super) fn decode(&self, words: &[u16]) -> Option<Value> {
        if self.data_type == DataType::String {
            let text = decode_text(self.reorder(words).flat_map(u16::to_be_bytes));
            let is_invalid = self.invalid.iter().any(|marker| match marker {
                InvalidMarker::Bits(bits) => self.reorder(words).all(|word| u64::from(word) == *bits),
                InvalidMarker::Text(marker) => *marker == text,
            });
            return if is_invalid { None } else { Some(text.into()) };
        }

        let whole = self.reorder(words).fold(0, |raw, word| raw << 16 | u64::from(word));
        let raw = match self.part {
            ValuePart::Byte(RegisterByte::Low) => whole & 0xFF,
            ValuePart::Byte(RegisterByte::High) => whole >> 8,
            _ => whole,
        };
        if self.invalid.contains(&InvalidMarker::Bits(raw)) {
            return None;
        }

        match (self.part, self.number()) {
            (ValuePart::Bit(bit), _) => Some(Value::Bool(raw >> bit & 1 == 1)),
            (_, None) => Some(Value::Bool(raw != 0)),
            (_, Some(number)) if self.data_type == DataType::Sunssf => number.decode(raw).filter(is_exponent),
            (_, Some(number)) => number.decode(raw),
        }
    }

    /// Returns the words for `value`. A bit or a byte is returned in its place, among zeros.
    ///
    /// # Errors
    /// Code `modbus.value`.
    pub(super) fn encode(&self, value: &Value) -> Result<Vec<u16>> {
        let refuse =
            |reason: &str| Error::invalid("modbus.value", format!("{} {reason}", display_value(value)));
        if self.data_type == DataType::String {
            let length = 2 * usize::from(self.words);
            let Some(text) = value.as_str().filter(|text| text.len() <= length) else {
                return Err(refuse(&format!("is not a text of up to {length} bytes")));
            };
            let mut bytes = text.as_bytes().to_vec();
            bytes.resize(length, 0);
            let words: Vec<u16> = bytes.as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair)).collect();
            return Ok(self.reorder(&words).collect());
        }

        let raw = match (self.part, self.number()) {
            (ValuePart::Bit(_), _) | (_, None) => as_flag(value).map(u64::from),
            (_, Some(number)) => number.encode(value),
        };
        Ok(self.place(raw.map_err(refuse)?))
    }

    /// Returns the words in which only the bits of this value are set.
    pub(super) fn masks(&self) -> Vec<u16> {
        match self.part {
            ValuePart::Whole => vec![u16::MAX; self.words.into()],
            ValuePart::Bit(_) => self.place(1),
            ValuePart::Byte(_) => self.place(0xFF),
        }
    }

    fn place(&self, raw: u64) -> Vec<u16> {
        let whole = match self.part {
            ValuePart::Bit(bit) => raw << bit,
            ValuePart::Byte(RegisterByte::High) => raw << 8,
            _ => raw,
        };
        let words: Vec<u16> = (0..self.words).rev().map(|index| (whole >> (16 * index)) as u16).collect();
        self.reorder(&words).collect()
    }
}

fn is_exponent(value: &Value) -> bool {
    value.as_i64().is_some_and(|exponent| exponent.unsigned_abs() <= MAX_EXPONENT)
}

/// Reads UTF-8, or else Latin-1, up to the first zero byte and without the spaces that pad it.
fn decode_text(bytes: impl Iterator<Item = u8>) -> Text {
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
        ValueFormat { words: data_type.words().unwrap_or(3), ..ValueFormat::new(data_type, order) }
    }

    #[test]
    fn values_have_their_words_in_each_order() {
        let tenths = ValueFormat { scaling: Scaling::new(Some(0.1), Some(-40.0)), ..format(Int16, Abcd) };
        let cases: [(_, &[u16], _); 17] = [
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
            (format(Int48, Cdab), &[0xFFFE, 0xFFFF, 0xFFFF], value!(-2)),
            (format(Uint48, Abcd), &[1, 0, 2], value!(4_294_967_298_u64)),
            (format(Bcd32, Abcd), &[0x0012, 0x3456], value!(123_456)),
            (
                ValueFormat { part: ValuePart::Byte(RegisterByte::High), ..format(Int8, Abcd) },
                &[0xFE00],
                value!(-2),
            ),
            (
                ValueFormat { part: ValuePart::Byte(RegisterByte::Low), ..format(Int8, Abcd) },
                &[0x00FE],
                value!(-2),
            ),
            (ValueFormat { part: ValuePart::Bit(17), ..format(Uint32, Cdab) }, &[0, 2], value!(true)),
        ];
        for (format, words, value) in cases {
            assert_eq!(format.decode(words), Some(value.clone()), "{format:?}");
            assert_eq!(format.encode(&value).unwrap(), words, "{format:?}");
        }
        assert_eq!(format(String, Abcd).decode(&[0x41, 0xB0, 0x20]), Some(value!("A°")));
    }

    #[test]
    fn bits_that_are_no_number_of_their_type_are_no_value() {
        assert_eq!(format(Float32, Abcd).decode(&[0x7FC0, 0]), None);
        assert_eq!(format(Bcd16, Abcd).decode(&[0x12E4]), None);
        assert_eq!(format(Sunssf, Abcd).decode(&[0x8000]), None);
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
            (Bcd16, value!(10_000)),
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
            data_type in prop::sample::select(&[Int16, Uint16, Int32, Uint32, Int48, Uint48, Int64, Uint64, Float32, Float64, Bcd16][..]),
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
