//! Translates run parameters from the SDK's names to the native ones.

use std::borrow::Cow;

use super::node_record::sdk_type;
use crate::{Value, Workflow, workflow::Params};

/// How an SDK run parameter maps to one node.
enum ParamMapping {
    /// The node has an input of this name.
    Same,
    /// The input has a different native name.
    Renamed(&'static str),
    /// The value does not affect the result.
    Dropped,
    /// The SDK's node has no such parameter, or its value has no counterpart.
    Unknown,
}

impl Workflow {
    /// Returns `params` under the names that the inputs have after import, without the values that do not affect the
    /// result. It changes parameters only for a document of the Kailash SDK for Python, and is idempotent.
    #[must_use]
    pub fn translate_params<'p>(&self, params: &'p Params) -> Cow<'p, Params> {
        if !self.document().is_translated() || params.is_empty() {
            return Cow::Borrowed(params);
        }
        let mut translated = Params::new();
        for (name, value) in params.everywhere() {
            if self.input(name).is_some() || self.translate_global_param(name, value, params, &mut translated)
            {
                translated.set_everywhere(name.clone(), value.clone());
            }
        }
        for (id, inputs) in params.nodes() {
            let node = self.position(id);
            for (name, value) in inputs {
                match node.map_or(ParamMapping::Unknown, |node| self.map_param(node, name, value)) {
                    ParamMapping::Renamed(native_name) if inputs.contains_key(native_name) => {}
                    ParamMapping::Renamed(native_name) => {
                        translated.set(id.clone(), native_name, value.clone());
                    }
                    ParamMapping::Dropped => {}
                    ParamMapping::Same | ParamMapping::Unknown => {
                        translated.set(id.clone(), name.clone(), value.clone());
                    }
                }
            }
        }
        Cow::Owned(translated)
    }

    /// Applies a parameter for all nodes to the inputs that have a different native name. Returns whether it also stays
    /// under its original name, for the nodes that accept it or to be reported as unknown.
    fn translate_global_param(
        &self,
        name: &str,
        value: &Value,
        params: &Params,
        translated: &mut Params,
    ) -> bool {
        let mut is_accepted = false;
        let mut is_translated = false;
        for (index, node) in self.nodes().iter().enumerate() {
            match self.map_param(index, name, value) {
                ParamMapping::Same => is_accepted = true,
                ParamMapping::Renamed(native_name) => {
                    is_translated = true;
                    // The SDK's name is an alias of the input: a value under the native name takes precedence.
                    let is_connected = self
                        .edges()
                        .iter()
                        .any(|edge| edge.to == index && node.inputs[edge.input] == native_name);
                    if !is_connected && !params.everywhere().contains_key(native_name) {
                        translated.set(node.id.clone(), native_name, value.clone());
                    }
                }
                ParamMapping::Dropped => is_translated = true,
                ParamMapping::Unknown => {}
            }
        }
        is_accepted || !is_translated
    }

    fn map_param(&self, index: usize, name: &str, value: &Value) -> ParamMapping {
        let node = &self.nodes()[index];
        if node.takes(name) {
            return ParamMapping::Same;
        }
        let sdk = node.registered.sdk_node(&sdk_type(&self.document().nodes[index]));
        match sdk.input(name) {
            Some(native_name) => ParamMapping::Renamed(native_name),
            None if sdk.drops(name, value) => ParamMapping::Dropped,
            None => ParamMapping::Unknown,
        }
    }
}
