//! `StateMachine`: takes each key through the states of a table, by its items and by time.
//!
//! ```text
//! idle ──when: start──> fill ──when: level >= 90──> heat
//!                        └────after: 5m───────────> fault
//! ```

mod logic;
mod table;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{
    Kind, Map, Result, Text,
    node::{Body, BuildContext, NodeType, Role, Setup, Spec, StateSetting},
    ports,
};

use self::{
    logic::MachineLogic,
    table::{TransitionConfig, TransitionTable, VALUES},
};
use crate::keyed::{self, AddedFields, Seconds, keyed_config};

keyed_config! {
    /// Holds a state for each key, and emits each transition with its cause.
    pub(super) struct StateMachine {
        /// The rows of the table. An item takes the first one that leaves the state of its key and whose condition holds.
        transitions: Vec<TransitionConfig>,
        /// The state of a key before its first item. Defaults to the first state that the table names.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        initial: Option<Text>,
        /// Further values of each key, with what they are at first. Expressions read them as `values.NAME`.
        #[serde(default)]
        #[schemars(with = "serde_json::Map<String, serde_json::Value>")]
        #[schemars(transform = Role::Data)]
        values: Map,
        /// For states that an earlier version of the table had: the state in which their keys continue.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        former_states: BTreeMap<Text, Text>,
        /// With `time`, how long a sensor may hold its items back, as while it is offline. Until a key has sent nothing for
        /// this long, only its own items end a state by time.
        #[serde(default)]
        idle: Option<Seconds>,
        /// A text before the name of each field that the node adds, such as `step_`. Without it, an item fails if it has a
        /// field of such a name.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        prefix: Option<Text>,
    }
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        TRANSITIONS: new(
            Kind::List,
            "The last item of the key, with `key`, the new `state`, the `previous` one, the `cause`, `since` (the time of \
             the transition), `seconds` (in the previous state) and `values`.",
        ).streaming(),
    }
}

impl NodeType for StateMachine {
    fn spec() -> Spec {
        let settings = ["transitions", "initial", "values"].map(StateSetting::Converted);
        Spec::new(
            "StateMachine",
            "stream",
            "Takes each key through the states of a table, by conditions and by time.",
        )
        .ports(In)
        .ports(Out)
        .state(keyed::ordered_state_spec(settings))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.issues.extend(TransitionTable::new(self)?.warnings());
        self.keyed_settings()?.with_idle(self.idle)?.warn(setup);
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let mut names = vec!["state", "previous", "cause", "since", "seconds"];
        if self.key.is_some() {
            names.push("key");
        }
        if !self.values.is_empty() {
            names.push(VALUES);
        }

        let logic = MachineLogic {
            table: Arc::new(TransitionTable::new(self)?),
            has_keys: self.key.is_some(),
            added: AddedFields::new(self.prefix.as_ref(), &names),
        };
        Ok(self.keyed_settings()?.with_idle(self.idle)?.body(logic, Out::LEN))
    }
}
