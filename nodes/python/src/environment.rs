//! The environment of a script: extra variables, feature flags and output variables.

use std::path::PathBuf;

use kailash_core::{Map, Value, node::Outputs, value};

/// The input name that carries the environment to the worker. It is not a valid variable name.
const ENVIRONMENT_KEY: &str = "=environment";

/// The variables and options that a script runs with.
#[derive(Clone, Debug, Default)]
pub struct ScriptEnvironment {
    /// Default values for variables that no input provides.
    pub variables: Map,
    /// The variables to output instead of `result`.
    pub outputs: Option<Vec<String>>,
    /// Whether common modules need no import.
    pub(crate) modules: bool,
    /// Whether the code can read and change the context that nodes share.
    pub(crate) context: bool,
    /// Whether `data` remains the original input in every transformation.
    pub(crate) fixed_data: bool,
    /// Whether data frames, NaN, infinities and maps with numeric keys reach other Python code unchanged.
    pub(crate) objects: bool,
    /// The absolute working folder, if it is not the root.
    pub(crate) folder: Option<PathBuf>,
}

impl ScriptEnvironment {
    /// Merges `inputs`, the variables and the settings into the map that is sent to the worker.
    pub(crate) fn worker_inputs(&self, inputs: Map) -> Map {
        let mut merged = self.variables.clone();
        merged.extend(inputs);
        merged.remove(ENVIRONMENT_KEY);
        let mut settings = Map::new();
        for (name, enabled) in
            [("modules", self.modules), ("context", self.context), ("fixed_data", self.fixed_data)]
        {
            if enabled {
                settings.insert(name, true);
            }
        }
        if let Some(outputs) = &self.outputs {
            settings.insert("outputs", outputs.iter().map(|name| value!(name.as_str())).collect::<Value>());
        }
        if let Some(folder) = &self.folder {
            let bytes = || Value::bytes(folder.as_os_str().as_encoded_bytes().to_vec());
            settings.insert("folder", folder.to_str().map_or_else(bytes, Value::from));
        }
        // The worker expects this setting to come last.
        if self.objects {
            settings.insert("objects", true);
        }
        if !settings.is_empty() {
            merged.insert(ENVIRONMENT_KEY, settings);
        }
        merged
    }

    /// Converts the `value` that a script returned into node outputs.
    pub(crate) fn outputs_of(&self, value: Value) -> Outputs {
        let Some(names) = &self.outputs else { return Outputs::one(value) };
        let mut values = value.into_map().unwrap_or_default();
        names.iter().map(|name| values.remove(name)).collect()
    }
}
