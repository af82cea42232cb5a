//! What user code finds beside its inputs, and which of its variables leave the node.

use kailash_core::{Map, Value, node::Outputs, value};

/// The input under which the environment reaches the worker; no variable can have this name.
const ENVIRONMENT: &str = "=environment";

/// The surroundings of a script.
#[derive(Clone, Debug, Default)]
pub(crate) struct Environment {
    /// Values of variables that no input gives.
    pub(crate) variables: Map,
    /// The variables that are outputs, in place of `result`.
    pub(crate) outputs: Option<Vec<String>>,
    /// Whether common modules need no import.
    pub(crate) modules: bool,
    /// Whether the code can read and change the context that nodes share.
    pub(crate) context: bool,
    /// Whether `data` stays the input for every transformation.
    pub(crate) fixed_data: bool,
    /// Whether data frames, NaN, infinities and maps whose keys are numbers reach other Python code as such.
    pub(crate) objects: bool,
}

impl Environment {
    /// All that a worker needs to know beside the code: `inputs`, the variables and the settings.
    pub(super) fn around(&self, inputs: Map) -> Map {
        let mut around = self.variables.clone();
        around.extend(inputs);
        around.remove(ENVIRONMENT);
        let mut settings = Map::new();
        for (name, on) in
            [("modules", self.modules), ("context", self.context), ("fixed_data", self.fixed_data)]
        {
            if on {
                settings.insert(name, true);
            }
        }
        if let Some(outputs) = &self.outputs {
            settings.insert("outputs", outputs.iter().map(|name| value!(name.as_str())).collect::<Value>());
        }
        // The worker looks for it at the end.
        if self.objects {
            settings.insert("objects", true);
        }
        if !settings.is_empty() {
            around.insert(ENVIRONMENT, settings);
        }
        around
    }

    /// The outputs of a node whose script gave `value`.
    pub(super) fn outputs_of(&self, value: Value) -> Outputs {
        let Some(names) = &self.outputs else { return Outputs::one(value) };
        let mut values = value.into_map().unwrap_or_default();
        names.iter().map(|name| values.remove(name)).collect()
    }
}
