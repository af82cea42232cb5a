//! Converts between the bits of a number in a machine and its scaled value.

use kailash_core::{Value, reading::as_number};

use crate::reading::widened;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NumberEncoding {
    Unsigned,
    Signed,
    /// IEEE 754, in 32 or 64 bits.
    Float,
    /// A decimal digit in each four bits.
    Bcd,
}

/// The value is the raw number times `scale`, plus `offset`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Scaling {
    pub(crate) scale: f64,
    pub(crate) offset: f64,
}

impl Scaling {
    pub(crate) const NEUTRAL: Self = Self { scale: 1.0, offset: 0.0 };

    /// Returns `None` if the settings change no number.
    pub(crate) fn new(scale: Option<f64>, offset: Option<f64>) -> Option<Self> {
        let scaling = Self { scale: scale.unwrap_or(1.0), offset: offset.unwrap_or(0.0) };
        if scaling == Self::NEUTRAL { None } else { Some(scaling) }
    }

    pub(crate) fn is_reversible(self) -> bool {
        self.scale.is_normal() && self.offset.is_finite()
    }

    /// Divides by 10 instead of multiplying by 0.1, so that 2301 becomes 230.1 and not 230.10000000000002.
    fn apply(self, raw: f64) -> f64 {
        let Self { scale, offset } = self;
        let divisor = scale.recip().round();
        if divisor.recip() == scale { (raw + offset * divisor) / divisor } else { raw * scale + offset }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct NumberFormat {
    pub(crate) encoding: NumberEncoding,
    /// From 8 to 64.
    pub(crate) bits: u32,
    pub(crate) scaling: Option<Scaling>,
}

impl NumberFormat {
    /// Returns the value of `raw`, or `None` if these bits are no finite number.
    pub(crate) fn decode(self, raw: u64) -> Option<Value> {
        let unused = 64 - self.bits;
        let mut value = match self.encoding {
            NumberEncoding::Unsigned => Value::from(raw),
            NumberEncoding::Signed => Value::Int((raw << unused).cast_signed() >> unused),
            NumberEncoding::Float if self.bits == 32 => Value::Float(widened(f32::from_bits(raw as u32))),
            NumberEncoding::Float => Value::Float(f64::from_bits(raw)),
            NumberEncoding::Bcd => Value::from(from_bcd(raw)?),
        };
        if let Some(scaling) = self.scaling {
            value = Value::Float(scaling.apply(value.as_f64()?));
        }
        if value.as_f64()?.is_finite() { Some(value) } else { None }
    }

    /// Returns the bits of the nearest number, or what is wrong with `value`.
    pub(crate) fn encode(self, value: &Value) -> Result<u64, &'static str> {
        let number = as_number(value).ok_or("is not a number")?;
        self.encode_number(&number).ok_or("is beyond the range of its type")
    }

    fn encode_number(self, number: &Value) -> Option<u64> {
        let Scaling { scale, offset } = self.scaling.unwrap_or(Scaling::NEUTRAL);
        let unscaled = (number.as_f64()? - offset) / scale;
        if !unscaled.is_finite() {
            return None;
        }

        // A float would lose the last digits of a large counter.
        let whole = match (number, self.scaling) {
            (Value::Int(whole), None) => i128::from(*whole),
            (Value::UInt(whole), None) => i128::from(*whole),
            _ => unscaled.round() as i128,
        };
        let count = 1_i128 << self.bits;
        match self.encoding {
            NumberEncoding::Float if self.bits == 64 => Some(unscaled.to_bits()),
            NumberEncoding::Float if (unscaled as f32).is_finite() => {
                Some((unscaled as f32).to_bits().into())
            }
            NumberEncoding::Unsigned if (0..count).contains(&whole) => Some(whole as u64),
            NumberEncoding::Signed if (-count / 2..count / 2).contains(&whole) => {
                Some(whole.rem_euclid(count) as u64)
            }
            NumberEncoding::Bcd if (0..10_i128.pow(self.bits / 4)).contains(&whole) => to_bcd(whole as u64),
            _ => None,
        }
    }
}

/// Returns `None` if four of the bits are no decimal digit.
pub(crate) fn from_bcd(raw: u64) -> Option<u64> {
    format!("{raw:x}").parse().ok()
}

/// Returns `None` if `number` has more than 16 digits.
pub(crate) fn to_bcd(number: u64) -> Option<u64> {
    u64::from_str_radix(&number.to_string(), 16).ok()
}

/// Reads true, false, 1 or 0, or returns what is wrong with `value`.
pub(crate) fn as_flag(value: &Value) -> Result<bool, &'static str> {
    match (value.as_bool(), value.as_u64()) {
        (Some(flag), _) => Ok(flag),
        (_, Some(number @ 0..=1)) => Ok(number == 1),
        _ => Err("is neither true nor false"),
    }
}
