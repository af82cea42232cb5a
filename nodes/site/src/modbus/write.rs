//! `ModbusWrite`: writes values to the coils and holding registers of a machine.

use std::time::Duration;

use kailash_core::{
    Kind, Result,
    node::{Body, BuildContext, Effect, NodeType, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{policy::FileAccess, seconds::Seconds};

use super::{
    config::{ModbusParameters, modbus_config},
    line::ModbusLines,
};
use crate::{
    machine_write::{WritePolicy, default_max_age},
    point_writer::PointWriter,
};

/// After a longer pause, a read might not end within the time that a flow gives a check.
const MAX_CHECK_PAUSE: Duration = Duration::from_secs(2);

modbus_config! {
    /// Writes values to a machine over Modbus TCP, RTU or ASCII, one request for each, in their order.
    pub(crate) struct ModbusWrite {
        /// Whether to write a single register or coil with function 16 or 15, for machines that lack 6 and 5.
        #[serde(default)]
        always_multiple: bool,
        /// Whether a write that may have arrived is repeated. Otherwise it fails, and becomes a dead letter in a flow.
        #[serde(default)]
        idempotent: bool,
        /// The age beyond which an item of a flow fails instead of being written [default: 60s].
        #[serde(default = "default_max_age")]
        max_age: Seconds,
        /// Whether a flow reads the first register every few seconds, to notice a machine that has frozen. Otherwise it
        /// only checks that it can connect [default: true, unless `pause` or `connect_pause` is over 2s].
        check_by_reading: Option<bool>,
    }
}

impl ModbusWrite {
    fn write_policy(&self) -> WritePolicy {
        WritePolicy { is_idempotent: self.idempotent, max_age: self.max_age }
    }
}

ports! {
    inputs In {
        VALUES as Data: required(
            Kind::Map,
            "The new values by the names of their registers, or a reading with `name` and `value`. A number is \
             rounded to the nearest that its register can hold.",
        ),
    }
    outputs Out {
        WRITTEN: new(Kind::Int, "The number of values that the machine has confirmed."),
    }
}

impl NodeType for ModbusWrite {
    fn spec() -> Spec {
        Spec::new("ModbusWrite", "machines", "Writes values to a Modbus machine.")
            .ports(In)
            .role("address", Role::ControlledMachine { default_port: Some(502) })
            .ports(Out)
            .requires::<ModbusLines>("ModbusLines")
            .effect(Effect::Effectful)
            .host_local()
            .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.parameters().machine(&FileAccess::default(), ModbusLines::default())?;
        self.write_policy().configure(setup)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let lines = cx.services.require::<ModbusLines>("ModbusLines")?.clone();
        let mut machine = self.parameters().machine(&FileAccess::of(cx), lines)?;
        machine.line.peer.policy.check_machine_write(&machine.line.peer.address)?;

        machine.is_always_multiple = self.always_multiple;
        let longest_pause = machine.line.pause.max(machine.line.connect_pause);
        let checks_by_reading = self.check_by_reading.unwrap_or(longest_pause <= MAX_CHECK_PAUSE);
        Ok(PointWriter { machine, policy: self.write_policy(), checks_by_reading }.into_body(In::VALUES))
    }
}
