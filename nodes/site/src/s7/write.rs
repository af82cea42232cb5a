//! `S7Write`: writes values to the variables of a PLC.

use kailash_core::{
    Kind, Result,
    node::{Body, BuildContext, Effect, NodeType, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{policy::FileAccess, seconds::Seconds};

use super::{
    config::{DEFAULT_PORT, S7Parameters, s7_config},
    connection::S7Connections,
};
use crate::{
    machine_write::{WritePolicy, default_max_age},
    point_writer::PointWriter,
};

s7_config! {
    /// Writes values to a Siemens PLC with PUT/GET, one job for each, in their order.
    pub(crate) struct S7Write {
        /// Whether a write that may have arrived is repeated. Otherwise it fails, and becomes a dead letter in a flow.
        #[serde(default)]
        idempotent: bool,
        /// The age beyond which an item of a flow fails instead of being written [default: 60s].
        #[serde(default = "default_max_age")]
        max_age: Seconds,
    }
}

impl S7Write {
    fn write_policy(&self) -> WritePolicy {
        WritePolicy { is_idempotent: self.idempotent, max_age: self.max_age }
    }
}

ports! {
    inputs In {
        VALUES as Data: required(
            Kind::Map,
            "The new values by the names of their variables, or a reading with `name` and `value`. A number is \
             rounded to the nearest that its variable can hold.",
        ),
    }
    outputs Out {
        WRITTEN: new(Kind::Int, "The number of values that the PLC has confirmed."),
    }
}

impl NodeType for S7Write {
    fn spec() -> Spec {
        Spec::new("S7Write", "machines", "Writes values to a Siemens PLC.")
            .ports(In)
            .role("address", Role::ControlledMachine { default_port: Some(DEFAULT_PORT) })
            .ports(Out)
            .requires::<S7Connections>("S7Connections")
            .effect(Effect::Effectful)
            .host_local()
            .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.parameters().plc(&FileAccess::default(), S7Connections::default())?;
        self.write_policy().configure(setup)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let connections = cx.services.require::<S7Connections>("S7Connections")?.clone();
        let plc = self.parameters().plc(&FileAccess::of(cx), connections)?;
        plc.settings.peer.policy.check_machine_write(&plc.settings.peer.address)?;
        Ok(PointWriter { machine: plc, policy: self.write_policy(), checks_by_reading: true }
            .into_body(In::VALUES))
    }
}
