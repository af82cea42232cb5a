//! The parameters that `S7Read` and `S7Write` share.

use async_trait::async_trait;
use kailash_core::{Error, Result, node::Context};
use kailash_nodes_kit::{
    policy::{FileAccess, MachineAddress},
    seconds::{SECOND, Seconds},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    client::S7Client,
    connection::{PlcLine, PlcSettings, S7Connections},
    variable::{S7Variable, VariableConfig},
};
use crate::{connection::Peer, machine::Machine, point_list::PointList, serial_port::SerialSettings};

pub(super) const DEFAULT_PORT: u16 = 102;
const MAX_RACK: u8 = 7;
const MAX_SLOT: u8 = 31;

/// The kind of connection that a node takes from those of the CPU.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ConnectionType {
    /// That of a programming device. A small CPU has one, without which TIA Portal cannot go online.
    Pg = 1,
    /// That of an operator panel.
    Op = 2,
    /// That of other partners.
    #[default]
    Basic = 3,
}

crate::shared_parameters! {
    macro s7_config;
    pub(super) struct S7Parameters {
        /// The PLC as `HOST:PORT`, where 102 is the default.
        #[schemars(transform = kailash_core::node::Role::Machine { default_port: Some(crate::s7::config::DEFAULT_PORT) })]
        address: String,
        /// The rack of the CPU.
        #[serde(default)]
        rack: u8,
        /// The slot of the CPU: 1 for an S7-1200 or S7-1500, and 2 for an S7-300 [default: 1].
        slot: Option<u8>,
        /// The kind of connection that the node takes from those of the CPU.
        #[serde(default)]
        connection_type: crate::s7::config::ConnectionType,
        /// The values of the PLC.
        #[serde(default)]
        variables: Vec<crate::s7::variable::VariableConfig>,
        /// A CSV file or workbook with further variables, one in each row. Its columns are named like their keys, or as
        /// in a tag table of TIA Portal.
        #[schemars(transform = kailash_core::node::Role::ReadFile)]
        variables_file: Option<String>,
        /// How to read a `variables_file` that has other columns or rows.
        file_layout: Option<crate::table_file::FileLayout>,
        /// The wait for an answer [default: 2s].
        timeout: Option<kailash_nodes_kit::seconds::Seconds>,
    }
}

impl S7Parameters {
    /// Validates the parameters, and returns the PLC with the rights of `access`.
    pub(super) fn plc(self, access: &FileAccess, connections: S7Connections) -> Result<Plc> {
        let address =
            MachineAddress::parse(&self.address, Some(DEFAULT_PORT)).map_err(|error| error.at("address"))?;
        if let MachineAddress::Device(_) = address {
            let error = Error::invalid(
                "machine.address",
                "a PLC is reached over Ethernet, not through a serial port",
            );
            return Err(error.with_hint("give its host name or IP address").at("address"));
        }
        let slot = self.slot.unwrap_or(1);
        for (key, number, max) in [("rack", self.rack, MAX_RACK), ("slot", slot, MAX_SLOT)] {
            if number > max {
                return Err(
                    Error::invalid("config.invalid", format!("`{key}` must be from 0 to {max}")).at(key)
                );
            }
        }
        let timeout = self.timeout.unwrap_or(Seconds(2 * SECOND));
        timeout.positive("timeout")?;
        let settings = PlcSettings {
            peer: Peer { address, serial: SerialSettings::default(), policy: access.policy.clone() },
            rack: self.rack,
            slot,
            resource: self.connection_type as u8,
            timeout: timeout.duration(),
        };

        let file = self.variables_file.map(|file| access.readable(&file)).transpose()?;
        Ok(Plc {
            settings,
            connections,
            variables: PointList::new(&self.variables, file, self.file_layout, ())?,
        })
    }
}

pub(super) struct Plc {
    pub(super) settings: PlcSettings,
    connections: S7Connections,
    variables: PointList<VariableConfig>,
}

#[async_trait]
impl Machine for Plc {
    type Point = S7Variable;
    type Client = S7Client;

    async fn open(&self, cx: &Context) -> Result<(S7Client, Vec<S7Variable>)> {
        let variables = self.variables.load(cx).await?;
        let shared = self.connections.open(&self.settings.peer.address, self.settings.access_point());
        Ok((S7Client::new(PlcLine { settings: self.settings.clone(), shared }), variables))
    }
}
