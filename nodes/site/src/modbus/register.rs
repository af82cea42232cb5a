//! A named value of a Modbus machine.

use std::{fmt, ops::Range, sync::Arc};

use kailash_core::Text;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{pdu, value_format::ValueFormat};
use crate::machine::{Point, PointLocation};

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

    pub(super) fn read_function(self) -> u8 {
        match self {
            Self::Coil => pdu::READ_COILS,
            Self::Discrete => pdu::READ_DISCRETE_INPUTS,
            Self::Input => pdu::READ_INPUT_REGISTERS,
            Self::Holding => pdu::READ_HOLDING_REGISTERS,
        }
    }
}

/// A register with the address that is sent.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Register {
    pub(super) name: Text,
    pub(super) unit_id: u8,
    pub(super) table: RegisterTable,
    pub(super) address: u16,
    pub(super) format: ValueFormat,
    pub(super) scale_factor: Option<ScaleFactor>,
}

/// The register with the power of ten by which a value is multiplied.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ScaleFactor {
    /// Its name, until all registers of the node are known.
    Name(String),
    Register(Arc<Register>),
}

impl Register {
    pub(super) fn addresses(&self) -> Range<u32> {
        u32::from(self.address)..u32::from(self.address) + u32::from(self.format.words)
    }

    pub(super) fn factor_register(&self) -> Option<&Self> {
        match &self.scale_factor {
            Some(ScaleFactor::Register(register)) => Some(register),
            _ => None,
        }
    }
}

impl Point for Register {
    const NOUN: &'static str = "register";
    const CONFIG_CODE: &'static str = "modbus.register";
    const VALUE_CODE: &'static str = "modbus.value";

    fn name(&self) -> &Text {
        &self.name
    }

    fn location(&self) -> PointLocation {
        PointLocation { unit: self.unit_id, area: self.table as u32, start: self.address.into() }
    }
}

impl fmt::Display for Register {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let table = format!("{:?}", self.table).to_lowercase();
        write!(f, "`{}` ({table} {}, counted from 0)", self.name, self.address)
    }
}
