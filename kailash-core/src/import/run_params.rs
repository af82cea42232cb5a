//! Run parameters under the names that the SDK uses.

use std::borrow::Cow;

use super::node_record::sdk_type;
use crate::{Value, Workflow, workflow::Params};

/// What a run parameter of the SDK means for one node.
enum Meaning {
    /// The node has an input of this name.
    Same,
    /// The input has another name here.
    Renamed(&'static str),
    /// The value changes no result.
    Dropped,
    /// The SDK's node has no such parameter, or its value has no counterpart.
    Unknown,
}

impl Workflow {
    /// `params` under the names that the inputs have after import, without the values that change no result. Only a
    /// document of the Kailash SDK for Python changes them, and a second call changes nothing.
    #[must_use]
    pub fn translate_params<'p>(&self, params: &'p Params) -> Cow<'p, Params> {
        if !self.document().is_translated() || params.is_empty() {
            return Cow::Borrowed(params);
        }
        let mut translated = Params::new();
        for (name, value) in params.everywhere() {
            if self.input(name).is_some() || self.spread(name, value, params, &mut translated) {
                translated.set_everywhere(name.clone(), value.clone());
            }
        }
        for (id, inputs) in params.nodes() {
            let node = self.position(id);
            for (name, value) in inputs {
                match node.map_or(Meaning::Unknown, |node| self.meaning(node, name, value)) {
                    Meaning::Renamed(ours) if inputs.contains_key(ours) => {}
                    Meaning::Renamed(ours) => translated.set(id.clone(), ours, value.clone()),
                    Meaning::Dropped => {}
                    Meaning::Same | Meaning::Unknown => {
                        translated.set(id.clone(), name.clone(), value.clone());
                    }
                }
            }
        }
        Cow::Owned(translated)
    }

    /// Gives a parameter for all nodes to the inputs that have another name here. Returns whether it also stays under its
    /// own name: for the nodes that take it, or to be reported as unknown.
    fn spread(&self, name: &str, value: &Value, given: &Params, translated: &mut Params) -> bool {
        let (mut taken, mut used) = (false, false);
        for (at, node) in self.nodes().iter().enumerate() {
            match self.meaning(at, name, value) {
                Meaning::Same => taken = true,
                Meaning::Renamed(ours) => {
                    used = true;
                    // The SDK's name is a second name of the input: a value under the first one has priority.
                    let is_connected =
                        self.edges().iter().any(|edge| edge.to == at && node.inputs[edge.input] == ours);
                    if !is_connected && !given.everywhere().contains_key(ours) {
                        translated.set(node.id.clone(), ours, value.clone());
                    }
                }
                Meaning::Dropped => used = true,
                Meaning::Unknown => {}
            }
        }
        taken || !used
    }

    fn meaning(&self, at: usize, name: &str, value: &Value) -> Meaning {
        let node = &self.nodes()[at];
        if node.takes(name) {
            return Meaning::Same;
        }
        let sdk = node.registered.sdk_node(&sdk_type(&self.document().nodes[at]));
        match sdk.input(name) {
            Some(ours) => Meaning::Renamed(ours),
            None if sdk.drops(name, value) => Meaning::Dropped,
            None => Meaning::Unknown,
        }
    }
}
