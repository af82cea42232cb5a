//! Converts the inputs of a node with open inputs into named variables.

use kailash_core::{Map, Text, node::Inputs};

/// Returns the inputs that are present, by name. Extra run parameters come last and do not override them.
pub fn from_inputs(names: &[Text], inputs: &Inputs) -> Map {
    let mut variables = Map::with_capacity(names.len());
    for (index, name) in names.iter().enumerate() {
        if let Some(value) = inputs.get(index) {
            variables.insert(name.clone(), value.clone());
        }
    }
    for (name, value) in inputs.extra() {
        if !variables.contains_key(name) {
            variables.insert(name.clone(), value.clone());
        }
    }
    variables
}
