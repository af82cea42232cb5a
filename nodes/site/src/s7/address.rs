//! Parses an address as TIA Portal and STEP 7 show it, such as `DB1.DBD20` or `%M10.3`.

use std::fmt;

/// A request has 24 bits for the number of a bit.
pub(super) const AREA_BYTES: u32 = 1 << 21;

/// A memory of a PLC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemoryArea {
    Inputs,
    Outputs,
    Flags,
    DataBlock(u16),
    Timers,
    Counters,
}

impl MemoryArea {
    /// Returns its code and its block number in a request.
    pub(super) fn code(self) -> (u8, u16) {
        match self {
            Self::Inputs => (0x81, 0),
            Self::Outputs => (0x82, 0),
            Self::Flags => (0x83, 0),
            Self::DataBlock(number) => (0x84, number),
            Self::Counters => (0x1C, 0),
            Self::Timers => (0x1D, 0),
        }
    }

    /// Returns whether it consists of numbered words instead of bytes.
    pub(super) fn has_elements(self) -> bool {
        matches!(self, Self::Timers | Self::Counters)
    }
}

/// How much an address covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AddressWidth {
    /// The bit of this number. With the bit 0, it is also the start of a value of any size.
    Bit(u8),
    Byte,
    Word,
    DoubleWord,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct S7Address {
    pub(super) area: MemoryArea,
    /// The first byte. Each timer and counter has two.
    pub(super) start: u32,
    pub(super) width: AddressWidth,
}

impl S7Address {
    /// Also takes the German letters, and a pointer such as `P#DB1.DBX4.0`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let text: String = text.split_whitespace().collect::<String>().to_ascii_uppercase();
        let text = text.strip_prefix("P#").or_else(|| text.strip_prefix('%')).unwrap_or(&text);
        let (area, rest) = split_area(text)?;
        if area.has_elements() {
            let start = 2 * u32::from(number::<u16>(rest)?);
            return Some(Self { area, start, width: AddressWidth::Word });
        }

        let (start, width) = match rest.split_at_checked(1)? {
            ("B", start) => (start, AddressWidth::Byte),
            ("W", start) => (start, AddressWidth::Word),
            ("D", start) => (start, AddressWidth::DoubleWord),
            _ => {
                let (start, bit) = rest.strip_prefix('X').unwrap_or(rest).split_once('.')?;
                (start, AddressWidth::Bit(number(bit).filter(|bit| *bit < 8)?))
            }
        };
        Some(Self { area, start: number(start).filter(|start| *start < AREA_BYTES)?, width })
    }
}

fn split_area(text: &str) -> Option<(MemoryArea, &str)> {
    if let Some(rest) = text.strip_prefix("DB") {
        let (block, rest) = rest.split_once(".DB")?;
        return Some((MemoryArea::DataBlock(number(block).filter(|block| *block > 0)?), rest));
    }

    let (letter, rest) = text.split_at_checked(1)?;
    let area = match letter {
        "I" | "E" => MemoryArea::Inputs,
        "Q" | "A" => MemoryArea::Outputs,
        "M" => MemoryArea::Flags,
        "T" => MemoryArea::Timers,
        "C" | "Z" => MemoryArea::Counters,
        _ => return None,
    };
    Some((area, rest))
}

/// Unlike `parse`, this refuses a sign.
fn number<T: std::str::FromStr>(digits: &str) -> Option<T> {
    if digits.starts_with('+') { None } else { digits.parse().ok() }
}

impl fmt::Display for S7Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = self.start;
        match self.area {
            MemoryArea::Timers => return write!(f, "T{}", start / 2),
            MemoryArea::Counters => return write!(f, "C{}", start / 2),
            MemoryArea::Inputs => f.write_str("I")?,
            MemoryArea::Outputs => f.write_str("Q")?,
            MemoryArea::Flags => f.write_str("M")?,
            MemoryArea::DataBlock(number) => write!(f, "DB{number}.DB")?,
        }
        match self.width {
            AddressWidth::Bit(bit) if matches!(self.area, MemoryArea::DataBlock(_)) => {
                write!(f, "X{start}.{bit}")
            }
            AddressWidth::Bit(bit) => write!(f, "{start}.{bit}"),
            AddressWidth::Byte => write!(f, "B{start}"),
            AddressWidth::Word => write!(f, "W{start}"),
            AddressWidth::DoubleWord => write!(f, "D{start}"),
        }
    }
}
