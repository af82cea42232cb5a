//! A named value of a PLC, and how a config describes it.

use std::fmt;

use kailash_core::{Error, Result, Text, node::Role};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    address::{AREA_BYTES, AddressWidth, MemoryArea, S7Address},
    data_type::S7Format,
    message::MemoryRange,
};
use crate::{
    machine::{Point, PointLocation},
    number_format::Scaling,
    table_file::PointConfig,
};

const TYPES: &str = "the types are Bool, Byte, Word, DWord, LWord, SInt, Int, DInt, LInt, USInt, UInt, UDInt, ULInt, \
                     Real, LReal, Char, WChar, String[N], WString[N], Time, LTime, S5Time, Date, TOD, LTOD, DT, LDT \
                     and DTL; list each element of an array or a structure by itself";

/// One value of a PLC.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct VariableConfig {
    /// The name of its readings.
    #[schemars(transform = Role::Data)]
    name: String,
    /// The address, such as `DB1.DBD20`, `M10.3` or `%IW64`. A string or a longer value has that of its first bit,
    /// such as `DB1.DBX4.0`.
    #[schemars(transform = Role::Data)]
    address: String,
    /// The type as TIA Portal shows it, such as `Real`, `DTL` or `String[20]`. A word and a double word need one.
    #[serde(rename = "type")]
    #[schemars(transform = Role::Data)]
    data_type: Option<String>,
    /// The factor from the raw number to the value.
    scale: Option<f64>,
    /// What is added after `scale`.
    offset: Option<f64>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct S7Variable {
    pub(super) name: Text,
    pub(super) address: S7Address,
    pub(super) format: S7Format,
    /// Whether the config gives the length of a string, as in `String[20]`.
    pub(super) has_length: bool,
}

impl S7Variable {
    pub(super) fn range(&self) -> MemoryRange {
        let S7Address { area, start, .. } = self.address;
        MemoryRange { area, bytes: start..start + self.format.size() as u32 }
    }
}

impl fmt::Display for S7Variable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` ({})", self.name, self.address)
    }
}

impl Point for S7Variable {
    const NOUN: &'static str = "variable";
    const CONFIG_CODE: &'static str = "s7.variable";
    const VALUE_CODE: &'static str = "s7.value";

    fn name(&self) -> &Text {
        &self.name
    }

    fn location(&self) -> PointLocation {
        let (area, block) = self.address.area.code();
        PointLocation { unit: 0, area: u32::from(area) << 16 | u32::from(block), start: self.address.start }
    }
}

impl PointConfig for VariableConfig {
    type Point = S7Variable;
    type Defaults = ();

    const KEYS: &'static [&'static str] = &["name", "address", "type", "scale", "offset"];
    /// Those of a tag table of TIA Portal.
    const EXPORTED_COLUMNS: &'static [(&'static str, Option<&'static str>)] = &[
        ("logical_address", Some("address")),
        ("data_type", Some("type")),
        ("path", None),
        ("hmi_visible", None),
        ("hmi_accessible", None),
        ("hmi_writeable", None),
        ("typeobject_id", None),
        ("version_id", None),
        ("belongstounit", None),
    ];

    fn resolve(&self, (): ()) -> Result<S7Variable> {
        let Some(address) = S7Address::parse(&self.address) else {
            return Err(self.error(&format!("has `{}`, which is no address", self.address)).with_hint(
                "write it like `DB1.DBX0.3`, `DB1.DBD20`, `M10.3`, `IW64` or `T5`; PUT/GET knows no symbols",
            ));
        };

        let mut format = self.format(address)?;
        if address.start + format.size() as u32 > AREA_BYTES {
            return Err(self.error("lies beyond the last address"));
        }
        if let Some(scaling) = Scaling::new(self.scale, self.offset) {
            match &mut format {
                S7Format::Number(number) if scaling.is_reversible() => number.scaling = Some(scaling),
                _ => {
                    return Err(self
                        .error("cannot be scaled like that")
                        .with_hint("`scale` must not be 0, and applies to numbers"));
                }
            }
        }

        let has_length = self.data_type.as_ref().is_some_and(|name| name.contains('['));
        Ok(S7Variable { name: self.name.as_str().into(), address, format, has_length })
    }
}

impl VariableConfig {
    fn error(&self, problem: &str) -> Error {
        Error::invalid("s7.variable", format!("the variable `{}` {problem}", self.name))
    }

    fn format(&self, address: S7Address) -> Result<S7Format> {
        let name = match (&self.data_type, address.area, address.width) {
            (Some(name), ..) => name,
            (None, MemoryArea::Timers, _) => "Timer",
            (None, MemoryArea::Counters, _) => "Counter",
            (None, _, AddressWidth::Bit(_)) => "Bool",
            (None, _, AddressWidth::Byte) => "Byte",
            // The same bytes are a plausible number in several types.
            (None, ..) => {
                return Err(self
                    .error("needs a `type`")
                    .with_hint("copy it from the PLC's program, such as `Int` or `Real`"));
            }
        };
        let Some(format) = S7Format::parse(name) else {
            return Err(self.error(&format!("has the unknown type `{name}`")).with_hint(TYPES));
        };

        let size = format.size();
        let is_text = matches!(format, S7Format::String(..));
        let fits = match (address.width, format) {
            (AddressWidth::Bit(bit), S7Format::Bool(_)) => return Ok(S7Format::Bool(bit)),
            (_, S7Format::Bool(_)) => false,
            (AddressWidth::Bit(bit), _) => bit == 0,
            (AddressWidth::Byte, _) => is_text || !matches!(size, 2 | 4),
            (AddressWidth::Word, _) => !is_text && size == 2,
            (AddressWidth::DoubleWord, _) => !is_text && size == 4,
        };
        if !fits {
            return Err(self
                .error(&format!("has the type `{name}`, which does not fit the address {address}"))
                .with_hint(
                    "B is one byte, W two and D four; any type can start at a bit 0, such as `DB1.DBX4.0`",
                ));
        }
        Ok(format)
    }
}
