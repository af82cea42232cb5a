//! `ModbusRead`: reads the registers of a machine once, or polls them in a flow.

use kailash_core::{
    Error, Result,
    node::{Body, BuildContext, Effect, NodeType, Setup, Spec},
};
use kailash_nodes_kit::{policy::FileAccess, seconds::Seconds};

use super::{
    config::{ModbusParameters, modbus_config},
    line::ModbusLines,
    requests::{MAX_REGISTERS, MergeLimits},
};
use crate::machine_read::{ReaderOutputs, reader_body};

modbus_config! {
    /// Reads the registers of a machine over Modbus TCP, RTU or ASCII. As the source of a flow, it polls them.
    ///
    /// A register that cannot be read gets one reading of the quality `bad`, and the others are still read.
    pub(crate) struct ModbusRead {
        /// The time between two polls of a flow [default: 1s].
        every: Option<Seconds>,
        /// The most registers in one request [default: 125].
        max_registers: Option<u16>,
        /// How many unlisted addresses a request may span between two registers.
        #[serde(default)]
        max_gap: u16,
    }
}

impl NodeType for ModbusRead {
    fn spec() -> Spec {
        Spec::new("ModbusRead", "machines", "Reads or polls the registers of a Modbus machine.")
            .ports(ReaderOutputs)
            .requires::<ModbusLines>("ModbusLines")
            .effect(Effect::Idempotent)
            .host_local()
            .with_peer()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.every.map(|every| every.positive("every")).transpose()?;
        if self.max_registers.is_some_and(|max| !(1..=MAX_REGISTERS).contains(&max)) {
            let message = format!("`max_registers` must be from 1 to {MAX_REGISTERS}");
            return Err(Error::invalid("config.invalid", message).at("max_registers"));
        }
        self.parameters().machine(&FileAccess::default(), ModbusLines::default()).map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn is_endless(&self) -> bool {
        self.every.is_some()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let lines = cx.services.require::<ModbusLines>("ModbusLines")?.clone();
        let mut machine = self.parameters().machine(&FileAccess::of(cx), lines)?;
        machine.line.peer.policy.check_machine(&machine.line.peer.address)?;

        machine.limits =
            MergeLimits { max_registers: self.max_registers.unwrap_or(MAX_REGISTERS), max_gap: self.max_gap };
        Ok(reader_body(machine, self.every))
    }
}
