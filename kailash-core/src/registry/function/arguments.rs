//! Reads the argument of a function node from its inputs.

use std::any::Any;

use schemars::JsonSchema;
use serde::{
    Deserialize,
    de::{
        DeserializeOwned, DeserializeSeed, MapAccess, SeqAccess,
        value::{MapAccessDeserializer, SeqAccessDeserializer, StrDeserializer},
    },
};

use crate::{
    Result, Value,
    node::Inputs,
    value::{Coercing, Mismatch, deserialize_located},
};

/// The input of a function whose argument is not a struct, named as in `Expression`.
pub(super) const ITEM: &str = "item";

/// An argument of a function node that arrives whole at the input `item`, instead of field by field. Use it for the
/// items of a stream.
#[derive(Debug, Deserialize, JsonSchema)]
#[schemars(inline, description = "")]
pub struct AsItem<T>(pub T);

/// Reads the argument of one function.
#[doc(hidden)]
pub struct Arguments {
    /// The name of each field and whether it is required, if the argument is a struct.
    pub(super) fields: Option<Vec<(String, bool)>>,
    /// Whether the inputs are exactly the fields of the struct, in their order.
    pub(super) is_positional: bool,
}

impl Arguments {
    /// Reads the whole argument from the first input.
    pub(super) const WHOLE: Self = Self { fields: None, is_positional: false };

    #[inline(always)]
    pub(super) fn read<A: DeserializeOwned + 'static>(&self, inputs: &mut Inputs) -> Result<A> {
        let Some(fields) = &self.fields else { return read_item(inputs.take(0).unwrap_or_default()) };
        // By position no names are compared. An absent input needs its name, and so does the place of an error.
        if self.is_positional
            && (0..fields.len()).all(|index| inputs.get(index).is_some_and(|value| !value.is_null()))
            && let Ok(argument) = A::deserialize(SeqAccessDeserializer::new(InputValues { inputs, next: 0 }))
        {
            return Ok(argument);
        }
        Self::read_by_name(fields, inputs)
    }

    fn read_by_name<A: DeserializeOwned>(fields: &[(String, bool)], inputs: &Inputs) -> Result<A> {
        let entries = || InputEntries { fields, inputs, next: 0, value: &Value::Null };
        deserialize_located(|| MapAccessDeserializer::new(entries()), "input.kind")
    }
}

/// The inputs as a sequence.
struct InputValues<'a> {
    inputs: &'a Inputs,
    next: usize,
}

impl<'de> SeqAccess<'de> for InputValues<'_> {
    type Error = Mismatch;

    #[inline(always)]
    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Mismatch> {
        self.next += 1;
        self.inputs.get(self.next - 1).map(|value| seed.deserialize(Coercing(value))).transpose()
    }
}

/// The inputs that have a value, as the entries of a map. serde's `MapDeserializer` adds a tenth to the cost of a node.
struct InputEntries<'a> {
    fields: &'a [(String, bool)],
    inputs: &'a Inputs,
    next: usize,
    /// The value of the last key.
    value: &'a Value,
}

impl<'de> MapAccess<'de> for InputEntries<'_> {
    type Error = Mismatch;

    #[inline(always)]
    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Mismatch> {
        while let Some((name, required)) = self.fields.get(self.next) {
            self.next += 1;
            // A null counts as no value, so that the default of the field applies.
            if let Some(value) = self.inputs.get(self.next - 1).filter(|value| *required || !value.is_null())
            {
                self.value = value;
                return seed.deserialize(StrDeserializer::new(name)).map(Some);
            }
        }
        Ok(None)
    }

    #[inline(always)]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Mismatch> {
        seed.deserialize(Coercing(self.value))
    }
}

pub(super) fn read_item<A: DeserializeOwned + 'static>(item: Value) -> Result<A> {
    // A `Value` is passed on without a copy.
    let mut slot = Some(item);
    if let Some(same) = (&mut slot as &mut dyn Any).downcast_mut::<Option<A>>().and_then(Option::take) {
        return Ok(same);
    }
    let item = slot.unwrap_or_default();
    deserialize_located(|| Coercing(&item), "input.kind").map_err(|error| {
        let path = error.place().unwrap_or_default();
        let dot = if path.is_empty() || path.starts_with('[') { "" } else { "." };
        let place = format!("{ITEM}{dot}{path}");
        error.at(place)
    })
}
