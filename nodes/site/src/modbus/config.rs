//! The parameters that `ModbusRead` and `ModbusWrite` share.

use std::collections::HashSet;

use async_trait::async_trait;
use kailash_core::{Result, node::Context};
use kailash_nodes_kit::{
    policy::{FileAccess, MachineAddress},
    seconds::{SECOND, Seconds},
};

use super::{
    client::ModbusClient,
    envelope::ModbusProtocol,
    line::{LineSettings, ModbusLines},
    register::Register,
    register_config::{RegisterConfig, RegisterDefaults},
    requests::MergeLimits,
};
use crate::{connection::Peer, machine::Machine, point_list::PointList};

const DEFAULT_PORT: u16 = 502;

crate::shared_parameters! {
    macro modbus_config;
    pub(super) struct ModbusParameters {
        /// The machine or its gateway as `HOST:PORT`, where 502 is the default, or a serial port such as
        /// `/dev/ttyUSB0`.
        #[schemars(transform = kailash_core::node::Role::Machine { default_port: Some(502) })]
        address: String,
        /// The values of the machine.
        #[serde(default)]
        registers: Vec<crate::modbus::register_config::RegisterConfig>,
        /// A CSV file or workbook with further registers, one in each row. Its columns are named like their keys.
        #[schemars(transform = kailash_core::node::Role::ReadFile)]
        registers_file: Option<String>,
        /// How to read a `registers_file` that has the columns and the rows of a vendor.
        file_layout: Option<crate::table_file::FileLayout>,
        /// The address of the first register in the machine's manual: 0, 1, or 40001 if the first digit names the
        /// table [default: 0].
        numbering: Option<u32>,
        /// The order of the bytes of a value, where A is the most significant.
        #[serde(default)]
        order: crate::modbus::value_format::ByteOrder,
        /// The id of the unit, also called slave id [default: 1].
        unit_id: Option<u8>,
        /// The speed, data bits, parity and stop bits of a serial port [default: 9600 8N1].
        #[serde(default)]
        #[schemars(with = "Option<String>")]
        #[schemars(transform = kailash_core::node::Role::Data)]
        serial: crate::serial_port::SerialSettings,
        /// The frames on the line [default: rtu on a serial port, otherwise tcp].
        protocol: Option<crate::modbus::envelope::ModbusProtocol>,
        /// Whether the adapter returns each request before the answer, as some for RS-485 do.
        #[serde(default)]
        echo: bool,
        /// Whether each request on TCP has the transaction id 0, for a unit that always answers with that.
        #[serde(default)]
        zero_transaction_id: bool,
        /// The wait for an answer, beyond the time in which a serial line carries it [default: 1s].
        timeout: Option<kailash_nodes_kit::seconds::Seconds>,
        /// The silence before each request, for slow machines.
        #[serde(default)]
        pause: kailash_nodes_kit::seconds::Seconds,
        /// The silence after connecting, for machines that ignore an early request.
        #[serde(default)]
        connect_pause: kailash_nodes_kit::seconds::Seconds,
    }
}

impl ModbusParameters {
    /// Validates the parameters, and returns the machine with the rights of `access`.
    pub(super) fn machine(self, access: &FileAccess, lines: ModbusLines) -> Result<ModbusMachine> {
        let address =
            MachineAddress::parse(&self.address, Some(DEFAULT_PORT)).map_err(|error| error.at("address"))?;
        let protocol = self.protocol.unwrap_or(match address {
            MachineAddress::Device(_) => ModbusProtocol::Rtu,
            MachineAddress::Host(..) => ModbusProtocol::Tcp,
        });
        let timeout = self.timeout.unwrap_or(Seconds(SECOND));
        timeout.positive("timeout")?;
        let line = LineSettings {
            peer: Peer { address, serial: self.serial, policy: access.policy.clone() },
            protocol,
            has_echo: self.echo,
            has_zero_transaction_id: self.zero_transaction_id,
            timeout: timeout.duration(),
            pause: self.pause.duration(),
            connect_pause: self.connect_pause.duration(),
        };

        let defaults = RegisterDefaults {
            numbering: self.numbering,
            order: self.order,
            unit_id: self.unit_id.unwrap_or(1),
            has_broadcast: protocol != ModbusProtocol::Tcp,
        };
        let file = self.registers_file.map(|file| access.readable(&file)).transpose()?;
        let registers = PointList::new(&self.registers, file, self.file_layout, defaults)?;
        Ok(ModbusMachine {
            line,
            lines,
            registers,
            limits: MergeLimits::default(),
            is_always_multiple: false,
        })
    }
}

pub(super) struct ModbusMachine {
    pub(super) line: LineSettings,
    pub(super) limits: MergeLimits,
    pub(super) is_always_multiple: bool,
    lines: ModbusLines,
    registers: PointList<RegisterConfig>,
}

#[async_trait]
impl Machine for ModbusMachine {
    type Point = Register;
    type Client = ModbusClient;

    async fn open(&self, cx: &Context) -> Result<(ModbusClient, Vec<Register>)> {
        let registers = self.registers.load(cx).await?;
        let client = ModbusClient {
            line: self.lines.open(&self.line),
            limits: self.limits,
            is_always_multiple: self.is_always_multiple,
            read_apart: HashSet::new(),
        };
        Ok((client, registers))
    }
}
