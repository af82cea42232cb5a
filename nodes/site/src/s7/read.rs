//! `S7Read`: reads the variables of a PLC once, or polls them in a flow.

use kailash_core::{
    Result,
    node::{Body, BuildContext, Effect, NodeType, Setup, Spec},
};
use kailash_nodes_kit::{policy::FileAccess, seconds::Seconds};

use super::{
    config::{S7Parameters, s7_config},
    connection::S7Connections,
};
use crate::machine_read::{ReaderOutputs, reader_body};

s7_config! {
    /// Reads the variables of a Siemens PLC, from the S7-300 to the S7-1500, with PUT/GET. As the source of a flow, it
    /// polls them.
    ///
    /// A variable that cannot be read gets one reading of the quality `bad`, and the others are still read.
    pub(crate) struct S7Read {
        /// The time between two polls of a flow [default: 1s].
        every: Option<Seconds>,
    }
}

impl NodeType for S7Read {
    fn spec() -> Spec {
        Spec::new("S7Read", "machines", "Reads or polls the variables of a Siemens PLC.")
            .ports(ReaderOutputs)
            .requires::<S7Connections>("S7Connections")
            .effect(Effect::Idempotent)
            .host_local()
            .with_peer()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.every.map(|every| every.positive("every")).transpose()?;
        self.parameters().plc(&FileAccess::default(), S7Connections::default()).map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn is_endless(&self) -> bool {
        self.every.is_some()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let connections = cx.services.require::<S7Connections>("S7Connections")?.clone();
        let plc = self.parameters().plc(&FileAccess::of(cx), connections)?;
        plc.settings.peer.policy.check_machine(&plc.settings.peer.address)?;
        Ok(reader_body(plc, self.every))
    }
}
