//! The data types of a PLC, and the conversion between their bytes and values.

use kailash_core::{Value, reading::as_number};

use super::times::{CalendarType, big_endian, decode_s5_time, encode_s5_time};
use crate::number_format::{NumberEncoding, NumberFormat, Scaling, as_flag};

/// The length of a string that is declared without one, and the longest `String`.
const DEFAULT_LENGTH: u16 = 254;
const MAX_WIDE_LENGTH: u16 = 16_382;

/// How a PLC stores characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CharacterSet {
    Latin1,
    Utf16,
}

impl CharacterSet {
    /// Returns the bytes of a character, and of each of the two lengths with which a string begins.
    pub(super) fn unit(self) -> usize {
        match self {
            Self::Latin1 => 1,
            Self::Utf16 => 2,
        }
    }

    fn decode(self, bytes: &[u8]) -> Option<String> {
        let units: Vec<u16> = bytes.chunks(self.unit()).map(|unit| big_endian(unit) as u16).collect();
        String::from_utf16(&units).ok()
    }

    fn encode(self, value: &Value) -> Result<Vec<u8>, &'static str> {
        let text = value.as_str().ok_or("is not a text")?;
        match self {
            Self::Latin1 => {
                let bytes = text.chars().map(u8::try_from).collect::<Result<_, _>>();
                bytes.map_err(|_| "has a character that only a `WString` can hold")
            }
            Self::Utf16 => Ok(text.encode_utf16().flat_map(u16::to_be_bytes).collect()),
        }
    }
}

/// How a value is stored.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum S7Format {
    /// The bit of this number in one byte.
    Bool(u8),
    Number(NumberFormat),
    /// A number that is scaled to seconds.
    Duration(NumberFormat),
    S5Time,
    Calendar(CalendarType),
    Character(CharacterSet),
    /// The declared length and the present one, and then up to this many characters.
    String(CharacterSet, u16),
}

impl S7Format {
    /// Parses the name of a type as TIA Portal shows it, such as `Real` or `String[20]`.
    pub(super) fn parse(name: &str) -> Option<Self> {
        use NumberEncoding::{Bcd, Float, Signed, Unsigned};

        let name = name.split_whitespace().collect::<String>().to_ascii_lowercase();
        if let Some((name, length)) = name.strip_suffix(']').and_then(|name| name.split_once('[')) {
            return match (name, length.parse().ok()?) {
                ("string", length @ 1..=DEFAULT_LENGTH) => Some(Self::String(CharacterSet::Latin1, length)),
                ("wstring", length @ 1..=MAX_WIDE_LENGTH) => Some(Self::String(CharacterSet::Utf16, length)),
                _ => None,
            };
        }

        let number = |encoding, bits| Self::Number(NumberFormat { encoding, bits, scaling: None });
        let duration = |bits, step| {
            Self::Duration(NumberFormat { encoding: Signed, bits, scaling: Scaling::new(Some(step), None) })
        };
        Some(match name.as_str() {
            "bool" => Self::Bool(0),
            "byte" | "usint" => number(Unsigned, 8),
            "word" | "uint" => number(Unsigned, 16),
            "dword" | "udint" => number(Unsigned, 32),
            "lword" | "ulint" => number(Unsigned, 64),
            "sint" => number(Signed, 8),
            "int" => number(Signed, 16),
            "dint" => number(Signed, 32),
            "lint" => number(Signed, 64),
            "real" => number(Float, 32),
            "lreal" => number(Float, 64),
            "counter" => number(Bcd, 16),
            "time" => duration(32, 1e-3),
            "ltime" => duration(64, 1e-9),
            "s5time" | "timer" => Self::S5Time,
            "date" => Self::Calendar(CalendarType::Date),
            "time_of_day" | "tod" => Self::Calendar(CalendarType::TimeOfDay),
            "ltime_of_day" | "ltod" => Self::Calendar(CalendarType::LongTimeOfDay),
            "date_and_time" | "dt" => Self::Calendar(CalendarType::DateAndTime),
            "ldt" => Self::Calendar(CalendarType::Ldt),
            "dtl" => Self::Calendar(CalendarType::Dtl),
            "char" => Self::Character(CharacterSet::Latin1),
            "wchar" => Self::Character(CharacterSet::Utf16),
            "string" => Self::String(CharacterSet::Latin1, DEFAULT_LENGTH),
            "wstring" => Self::String(CharacterSet::Utf16, DEFAULT_LENGTH),
            _ => return None,
        })
    }

    /// Returns the number of bytes.
    pub(super) fn size(self) -> usize {
        match self {
            Self::Bool(_) => 1,
            Self::Number(number) | Self::Duration(number) => number.bits as usize / 8,
            Self::S5Time => 2,
            Self::Calendar(calendar) => calendar.size(),
            Self::Character(set) => set.unit(),
            Self::String(set, length) => set.unit() * (2 + usize::from(length)),
        }
    }

    /// Returns how many bytes matter in a value that begins with `start`. A string seldom fills its space.
    pub(super) fn used_size(self, start: &[u8]) -> usize {
        if let Self::String(set, _) = self
            && let Some(present) = start.get(set.unit()..2 * set.unit())
        {
            return self.size().min(set.unit() * (2 + big_endian(present) as usize));
        }
        self.size()
    }

    /// Returns the value with which `bytes` begin, or `None` if they are none of this type.
    pub(super) fn decode(self, bytes: &[u8]) -> Option<Value> {
        let bytes = bytes.get(..self.used_size(bytes))?;
        match self {
            Self::Bool(bit) => Some(Value::Bool(bytes[0] >> bit & 1 == 1)),
            Self::Number(number) | Self::Duration(number) => number.decode(big_endian(bytes)),
            Self::S5Time => decode_s5_time(big_endian(bytes)).map(Value::Float),
            Self::Calendar(calendar) => calendar.decode(bytes).map(Value::from),
            Self::Character(set) => set.decode(bytes).map(Value::from),
            Self::String(set, length) => {
                let (lengths, characters) = bytes.split_at(2 * set.unit());
                let (declared, present) = lengths.split_at(set.unit());
                // The text would be cut off, or these bytes are no string.
                if big_endian(present) > big_endian(declared).min(length.into()) {
                    return None;
                }
                set.decode(characters).map(Value::from)
            }
        }
    }

    /// Returns the bytes for `value`, or what is wrong with it. A bit is 0 or 1, and a string ends with its text.
    pub(super) fn encode(self, value: &Value) -> Result<Vec<u8>, String> {
        let bytes = |raw: u64, size: usize| raw.to_be_bytes()[8 - size..].to_vec();
        match self {
            Self::Bool(_) => Ok(vec![as_flag(value)?.into()]),
            Self::Number(number) | Self::Duration(number) => Ok(bytes(number.encode(value)?, self.size())),
            Self::S5Time => {
                let raw = as_number(value).and_then(|number| encode_s5_time(number.as_f64()?));
                Ok(bytes(raw.ok_or("is not a number of seconds from 0 to 9990")?, self.size()))
            }
            Self::Calendar(calendar) => {
                let encoded = value.as_str().and_then(|text| calendar.encode(text));
                encoded.ok_or_else(|| {
                    format!("is not like `{}`, or is beyond the range of its type", calendar.example())
                })
            }
            Self::Character(set) => {
                let character = set.encode(value)?;
                if character.len() != set.unit() {
                    return Err("is not one character".to_owned());
                }
                Ok(character)
            }
            Self::String(set, length) => {
                let characters = set.encode(value)?;
                let present = characters.len() / set.unit();
                if present > length.into() {
                    return Err(format!("has more than {length} characters"));
                }
                Ok([bytes(length.into(), set.unit()), bytes(present as u64, set.unit()), characters].concat())
            }
        }
    }
}
