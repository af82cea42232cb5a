//! The `outputs` of a run in a response: those that its document declares, or else those of every node.

use std::cell::{Cell, RefCell};

use kailash_core::{Result, Size, Text, Value, json::Lenient};
use kailash_runtime::Results;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Serialize, Serializer};

/// The size up to which declared outputs are written, however large the other values of the run are.
const UNCHECKED_BYTES: u64 = 64 << 20;

/// The values of a run that callers see.
pub(crate) enum RunOutputs<'a> {
    /// A map of the declared outputs.
    Declared(Value),
    /// The outputs of all nodes, by node and output name.
    ByNode(&'a Results),
}

impl<'a> RunOutputs<'a> {
    /// Selects the outputs from `results`.
    ///
    /// # Errors
    /// Code `run.outputs` if they are too large for one response.
    pub(crate) fn of(results: &'a Results) -> Result<Self> {
        let declared = results.outputs().map(Value::from);
        if declared.as_ref().is_none_or(|outputs| Size::of(outputs, UNCHECKED_BYTES).bytes > UNCHECKED_BYTES)
        {
            results.check_written_size()?;
        }
        Ok(declared.map_or(Self::ByNode(results), Self::Declared))
    }
}

impl Serialize for RunOutputs<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Declared(outputs) => Lenient(outputs, &Cell::new(0)).serialize(serializer),
            Self::ByNode(results) => serializer
                .collect_map(results.done().map(|(id, outputs)| (id, NamedValues(RefCell::new(outputs))))),
        }
    }
}

/// An iterator of named values that can be serialized once.
struct NamedValues<I>(RefCell<I>);

impl<'r, I: Iterator<Item = (&'r Text, &'r Value)>> Serialize for NamedValues<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let replaced = Cell::new(0);
        let mut values = self.0.borrow_mut();
        serializer.collect_map(values.by_ref().map(|(name, value)| (name, Lenient(value, &replaced))))
    }
}

pub(crate) fn outputs_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "anyOf": [
            {
                "description": "Without declared outputs: by node and output name.",
                "additionalProperties": { "type": "object" },
            },
            { "description": "The outputs that the document declares, by name; one without a value is null." },
        ],
    })
}
