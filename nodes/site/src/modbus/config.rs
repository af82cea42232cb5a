//! The parameters that `ModbusRead` and `ModbusWrite` share.

use std::{collections::HashSet, path::PathBuf, sync::Arc};

use kailash_core::{Error, Result, node::Context};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    line::{LineSettings, ModbusLine, ModbusLines},
    register::{Register, RegisterDefaults},
    table_file::read_registers,
};

pub(super) const DEFAULT_PORT: u16 = 502;

/// The frames on the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ModbusProtocol {
    /// Modbus TCP.
    Tcp,
    /// Modbus RTU, also through a converter that passes its bytes over TCP.
    Rtu,
}

/// Declares a config struct that begins with the shared parameters. Serde cannot flatten them in, because configs
/// refuse unknown fields.
macro_rules! modbus_config {
    ($(#[$meta:meta])* $visibility:vis struct $name:ident { $($fields:tt)* }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        $visibility struct $name {
            /// The machine or its gateway as `HOST:PORT`, where 502 is the default, or a serial port such as
            /// `/dev/ttyUSB0`.
            #[schemars(transform = kailash_core::node::Role::Machine { default_port: Some(502) })]
            address: String,
            /// The values of the machine.
            #[serde(default)]
            registers: Vec<super::register::RegisterConfig>,
            /// A CSV file or workbook with further registers, one in each row. Its columns are named like their keys.
            #[schemars(transform = kailash_core::node::Role::ReadFile)]
            registers_file: Option<String>,
            /// The address of the first register in the machine's manual: 0, 1, or 40001 if the first digit names the
            /// table [default: 0].
            numbering: Option<u32>,
            /// The order of the bytes of a value, where A is the most significant.
            #[serde(default)]
            order: super::value_format::ByteOrder,
            /// The id of the unit, also called slave id [default: 1].
            unit_id: Option<u8>,
            /// The speed, data bits, parity and stop bits of a serial port [default: 9600 8N1].
            #[serde(default)]
            #[schemars(with = "Option<String>")]
            #[schemars(transform = kailash_core::node::Role::Data)]
            serial: $crate::serial_port::SerialSettings,
            /// The frames on the line [default: rtu on a serial port, otherwise tcp].
            protocol: Option<super::config::ModbusProtocol>,
            /// Whether the adapter returns each request before the answer, as some for RS-485 do.
            #[serde(default)]
            echo: bool,
            /// The wait for an answer [default: 1s].
            timeout: Option<Seconds>,
            /// The silence before each request, for slow machines.
            #[serde(default)]
            pause: Seconds,
            /// The silence after connecting, for machines that ignore an early request.
            #[serde(default)]
            connect_pause: Seconds,
            $($fields)*
        }

        impl $name {
            /// Validates the parameters, and returns the machine with the rights of `access`.
            fn machine(&self, access: &FileAccess) -> Result<super::config::ModbusMachine> {
                use super::{config::{DEFAULT_PORT, ModbusMachine, ModbusProtocol}, line::LineSettings, register::RegisterDefaults};

                let address = MachineAddress::parse(&self.address, Some(DEFAULT_PORT)).map_err(|error| error.at("address"))?;
                let is_serial = matches!(address, MachineAddress::Device(_));
                let timeout = self.timeout.unwrap_or(Seconds(SECOND));
                timeout.positive("timeout")?;
                let line = LineSettings {
                    peer: $crate::connection::Peer { address, serial: self.serial, policy: access.policy.clone() },
                    is_rtu: self.protocol.map_or(is_serial, |protocol| protocol == ModbusProtocol::Rtu),
                    has_echo: self.echo,
                    timeout: timeout.duration(),
                    pause: self.pause.duration(),
                    connect_pause: self.connect_pause.duration(),
                };
                let defaults = RegisterDefaults { numbering: self.numbering, order: self.order, unit_id: self.unit_id.unwrap_or(1) };
                let listed = self.registers.iter().enumerate().map(|(index, register)| {
                    register.resolve(defaults).map_err(|error| error.at(format!("registers[{index}]")))
                });
                let file = self.registers_file.as_deref().map(|file| access.readable(file)).transpose()?;
                ModbusMachine::new(line, defaults, listed.collect::<Result<_>>()?, file)
            }
        }
    };
}

pub(super) use modbus_config;

/// A machine as a config describes it.
#[derive(Clone)]
pub(super) struct ModbusMachine {
    pub(super) line: LineSettings,
    defaults: RegisterDefaults,
    listed: Arc<[Register]>,
    file: Option<PathBuf>,
}

impl ModbusMachine {
    pub(super) fn new(
        line: LineSettings,
        defaults: RegisterDefaults,
        listed: Arc<[Register]>,
        file: Option<PathBuf>,
    ) -> Result<Self> {
        let machine = Self { line, defaults, listed, file };
        if machine.file.is_none() {
            machine.check(&machine.listed).map_err(|error| error.at("registers"))?;
        }
        Ok(machine)
    }

    /// Returns a handle of the machine's line, and all its registers.
    pub(super) async fn open(
        &self,
        lines: &ModbusLines,
        cx: &Context,
    ) -> Result<(ModbusLine, Vec<Register>)> {
        let mut registers = self.listed.to_vec();
        if let Some(file) = self.file.clone() {
            let defaults = self.defaults;
            registers.extend(cx.blocking(move || read_registers(&file, defaults)).await?);
            self.check(&registers)?;
        }
        Ok((lines.open(&self.line), registers))
    }

    fn check(&self, registers: &[Register]) -> Result<()> {
        let invalid = |message: String| Err(Error::invalid("modbus.register", message));
        let mut names = HashSet::new();
        for register in registers {
            if !names.insert(&register.name) {
                return invalid(format!("two registers have the name `{}`", register.name));
            }
            if self.line.is_rtu && register.unit_id == 0 {
                return invalid(format!(
                    "the register `{}` has `unit_id` 0, which on RTU is a broadcast",
                    register.name
                ));
            }
        }
        if registers.is_empty() {
            invalid("neither `registers` nor `registers_file` has a register".to_owned())
        } else {
            Ok(())
        }
    }
}
