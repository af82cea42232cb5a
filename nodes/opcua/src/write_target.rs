//! Gives a value the type and the shape of the variable that it is written to. A server converts nothing.

use kailash_core::Value;
use opcua_types::{Array, AttributeId, NodeId, Variant, VariantScalarTypeId as ScalarType};

use crate::{
    structures::{Layout, Obstacle, TypeLayouts},
    values::{encode_scalar, flatten, misfit},
    wire::{Sample, raw_body},
};

/// What a server has said about a variable.
pub(crate) struct WriteTarget<'s> {
    current: Option<&'s Variant>,
    data_type: &'s NodeId,
    value_rank: Option<i32>,
    /// The most elements in each dimension, or 0 for any number.
    max_lengths: Vec<u32>,
}

impl<'s> WriteTarget<'s> {
    /// The attributes that [`WriteTarget::new`] takes.
    pub(crate) const ATTRIBUTES: [AttributeId; 4] =
        [AttributeId::Value, AttributeId::DataType, AttributeId::ValueRank, AttributeId::ArrayDimensions];

    /// Returns `None` if the server names no data type.
    pub(crate) fn new([current, data_type, value_rank, dimensions]: &'s [Sample; 4]) -> Option<Self> {
        let Some(Variant::NodeId(data_type)) = &data_type.data.value else { return None };
        let max_lengths = dimensions.data.value.as_ref().and_then(Variant::as_array).into_iter().flatten();
        Some(Self {
            current: current.data.value.as_ref().filter(|current| !current.is_empty()),
            data_type,
            value_rank: if let Some(Variant::Int32(rank)) = value_rank.data.value {
                Some(rank)
            } else {
                None
            },
            max_lengths: max_lengths
                .map(|max| if let Variant::UInt32(max) = max { *max } else { 0 })
                .collect(),
        })
    }

    pub(crate) fn encode(&self, value: &Value, layouts: &TypeLayouts) -> Result<Variant, Obstacle> {
        let (dimensions, elements) = flatten(value, self.rank(value)).map_err(Obstacle::Invalid)?;
        self.check_matrix(&dimensions)?;

        let value_type = self.scalar_type(layouts)?;
        let mut values = Vec::with_capacity(elements.len());
        for element in elements {
            values.push(match value_type {
                ScalarType::ExtensionObject => self.encode_structure(element, layouts)?,
                _ => encode_scalar(element, value_type)
                    .ok_or_else(|| Obstacle::Invalid(misfit(element, value_type)))?,
            });
        }

        if dimensions.is_empty() {
            return Ok(values.pop().unwrap_or_default());
        }
        let dimensions = Some(dimensions).filter(|dimensions| dimensions.len() > 1);
        Ok(Variant::Array(Box::new(Array { value_type, values, dimensions })))
    }

    /// Returns the number of dimensions to write. Some servers declare another than their value has.
    fn rank(&self, value: &Value) -> usize {
        match (self.current, self.value_rank) {
            (Some(Variant::Array(array)), declared) => match (&array.dimensions, declared) {
                (Some(dimensions), _) => dimensions.len(),
                (None, Some(rank @ 1..)) if array.values.is_empty() => rank as usize,
                (None, _) => 1,
            },
            (Some(_), _) | (None, Some(-1)) => 0,
            (None, Some(rank @ 1..)) => rank as usize,
            (None, _) => {
                let levels = std::iter::successors(value.as_list(), |list| list.first()?.as_list());
                levels.count()
            }
        }
    }

    /// A matrix keeps its shape, unless the server declares which others it takes.
    fn check_matrix(&self, dimensions: &[u32]) -> Result<(), Obstacle> {
        let current = match self.current {
            Some(Variant::Array(array)) if !array.values.is_empty() => array.dimensions.as_deref(),
            _ => None,
        };
        if dimensions.len() < 2 || current == Some(dimensions) {
            return Ok(());
        }

        let allowed = if self.max_lengths.len() == dimensions.len() {
            let is_within =
                dimensions.iter().zip(&self.max_lengths).all(|(length, max)| *max == 0 || length <= max);
            if is_within {
                return Ok(());
            }
            &self.max_lengths
        } else {
            let Some(current) = current else { return Ok(()) };
            current
        };
        Err(Obstacle::Invalid(format!(
            "the dimensions {dimensions:?} do not fit those of the variable, {allowed:?}"
        )))
    }

    fn scalar_type(&self, layouts: &TypeLayouts) -> Result<ScalarType, Obstacle> {
        // The current value also shows the type behind an abstract one, such as Number.
        if let Some(scalar_type) = self.current.and_then(Variant::scalar_type_id) {
            return Ok(scalar_type);
        }
        match layouts.layout(self.data_type)? {
            Layout::BuiltIn(ScalarType::Variant) => Err(Obstacle::Invalid(
                "it has neither a value nor a data type that shows what it takes".to_owned(),
            )),
            Layout::BuiltIn(scalar_type) => Ok(*scalar_type),
            Layout::Structure(_) => Ok(ScalarType::ExtensionObject),
        }
    }

    fn encode_structure(&self, value: &Value, layouts: &TypeLayouts) -> Result<Variant, Obstacle> {
        let example = match self.current {
            Some(Variant::Array(array)) => array.values.first(),
            current => current,
        };
        if let Some(Variant::ExtensionObject(object)) = example
            && let Some((encoding, _)) = raw_body(object)
        {
            return layouts.encode(value, layouts.definition(encoding)?, encoding);
        }
        match layouts.layout(self.data_type)? {
            Layout::Structure(definition) => {
                layouts.encode(value, definition, &definition.default_encoding_id)
            }
            Layout::BuiltIn(_) => {
                Err(Obstacle::Invalid("the server does not say which structure it takes".to_owned()))
            }
        }
    }
}
