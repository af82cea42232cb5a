//! Converts between structures and maps, by the definitions of their data types (OPC 10000-6, 5.2.6 to 5.2.8).
//!
//! The dynamic structures of async-opcua would decode their fields with the faults that `wire` describes.

use std::collections::HashMap;

use kailash_core::{Map, Value};
use opcua_types::{
    ByteStringBody, DateTime, ExtensionObject, NodeId, StructureDefinition, StructureField, StructureType,
    Variant, VariantScalarTypeId as ScalarType,
};

use crate::{
    values::{decode_scalar, encode_scalar, flatten, misfit, nest},
    wire::{Decoder, MAX_ARRAY_LENGTH, PLAIN_CONTEXT, element_count, raw_body},
};

/// More levels of lists and maps would be deeper than other nodes accept.
const MAX_DEPTH: usize = 24;
/// A structure without fields takes no bytes, so the size of a message does not limit their number.
const MAX_VALUES: usize = 2 * MAX_ARRAY_LENGTH;

/// How the values of a data type are encoded.
pub(crate) enum Layout {
    BuiltIn(ScalarType),
    Structure(StructureDefinition),
}

/// Why a value was not converted.
#[derive(Debug)]
pub(crate) enum Obstacle {
    /// The server must be asked for this data type.
    UnknownType(NodeId),
    /// The server must be asked for the data type of this encoding.
    UnknownEncoding(NodeId),
    Invalid(String),
}

impl From<&'static str> for Obstacle {
    fn from(reason: &'static str) -> Self {
        Self::Invalid(format!("is a structure that does not fit its definition: {reason}"))
    }
}

/// What a server has said about its data types. `None` means that it does not describe one.
#[derive(Default)]
pub(crate) struct TypeLayouts {
    pub(crate) types: HashMap<NodeId, Option<Layout>>,
    /// The data types by the ids of their binary encodings.
    pub(crate) encodings: HashMap<NodeId, Option<NodeId>>,
}

impl TypeLayouts {
    pub(crate) fn layout(&self, data_type: &NodeId) -> Result<&Layout, Obstacle> {
        let known = self.types.get(data_type).ok_or_else(|| Obstacle::UnknownType(data_type.clone()))?;
        known.as_ref().ok_or_else(|| undescribed(data_type))
    }

    /// Returns the definition of the structures that are marked with `encoding`.
    pub(crate) fn definition(&self, encoding: &NodeId) -> Result<&StructureDefinition, Obstacle> {
        let known =
            self.encodings.get(encoding).ok_or_else(|| Obstacle::UnknownEncoding(encoding.clone()))?;
        let data_type = known.as_ref().ok_or_else(|| undescribed(encoding))?;
        match self.layout(data_type)? {
            Layout::Structure(definition) => Ok(definition),
            Layout::BuiltIn(_) => Err(undescribed(data_type)),
        }
    }

    /// Returns an array as a list, or lists of lists, and a structure as a map.
    pub(crate) fn decode(&self, variant: &Variant) -> Result<Value, Obstacle> {
        ValueReader { layouts: self, values_left: MAX_VALUES }.variant(variant, 0)
    }

    /// Returns the map `value` as a structure that is marked with `encoding`.
    pub(crate) fn encode(
        &self,
        value: &Value,
        definition: &StructureDefinition,
        encoding: &NodeId,
    ) -> Result<Variant, Obstacle> {
        let mut body = Vec::new();
        self.write_structure(value, definition, &mut body)?;
        Ok(Variant::ExtensionObject(ExtensionObject::new(ByteStringBody::new(body.into(), encoding.clone()))))
    }

    fn write_structure(
        &self,
        value: &Value,
        definition: &StructureDefinition,
        body: &mut Vec<u8>,
    ) -> Result<(), Obstacle> {
        let members = value.as_map().ok_or_else(|| Obstacle::Invalid(misfit(value, "Structure")))?;
        let fields = definition.fields.as_deref().unwrap_or_default();
        if let Some(name) =
            members.keys().find(|name| fields.iter().all(|field| field.name.as_ref() != name.as_str()))
        {
            return Err(Obstacle::Invalid(format!("its structure has no field `{name}`")));
        }

        let is_given =
            |field: &StructureField| members.get(field.name.as_ref()).is_some_and(|value| !value.is_null());
        let mut written: Vec<_> = fields.iter().collect();
        match definition.structure_type {
            StructureType::Structure => {}
            StructureType::StructureWithOptionalFields => {
                let optional = fields.iter().filter(|field| field.is_optional).zip(0..u32::BITS);
                let mask: u32 = optional.map(|(field, bit)| u32::from(is_given(field)) << bit).sum();
                body.extend(mask.to_le_bytes());
                written.retain(|field| !field.is_optional || is_given(field));
            }
            StructureType::Union => {
                written.retain(|field| is_given(field));
                if written.len() > 1 {
                    return Err(Obstacle::Invalid("a union takes only one field".to_owned()));
                }
                let switch = fields.iter().position(is_given).map_or(0, |position| position as u32 + 1);
                body.extend(switch.to_le_bytes());
            }
            _ => {
                return Err(Obstacle::Invalid(
                    "a structure with subtyped values is not supported".to_owned(),
                ));
            }
        }

        for field in written {
            let name = field.name.as_ref();
            let member = members
                .get(name)
                .ok_or_else(|| Obstacle::Invalid(format!("the field `{name}` is missing")))?;
            self.write_field(member, field, body).map_err(|obstacle| match obstacle {
                Obstacle::Invalid(problem) => Obstacle::Invalid(format!("in `{name}`, {problem}")),
                unknown => unknown,
            })?;
        }
        Ok(())
    }

    fn write_field(&self, value: &Value, field: &StructureField, body: &mut Vec<u8>) -> Result<(), Obstacle> {
        let rank = field.value_rank.max(0) as usize;
        let (dimensions, elements) = flatten(value, rank).map_err(Obstacle::Invalid)?;
        if rank > 1 {
            body.extend((rank as u32).to_le_bytes());
        }
        body.extend(dimensions.iter().flat_map(|length| length.to_le_bytes()));

        let layout = self.layout(&field.data_type)?;
        for element in elements {
            let variant = match layout {
                Layout::Structure(definition) => {
                    self.write_structure(element, definition, body)?;
                    continue;
                }
                // A time that is not set is read as null.
                Layout::BuiltIn(ScalarType::DateTime) if element.is_null() => DateTime::null().into(),
                Layout::BuiltIn(scalar_type) => encode_scalar(element, *scalar_type)
                    .ok_or_else(|| Obstacle::Invalid(misfit(element, scalar_type)))?,
            };
            let encoded = variant.encode_value(body, &PLAIN_CONTEXT.context());
            encoded.map_err(|error| Obstacle::Invalid(error.to_string()))?;
        }
        Ok(())
    }
}

fn undescribed(id: &NodeId) -> Obstacle {
    Obstacle::Invalid(format!(
        "needs the type {}, which the server does not describe",
        id.to_string().escape_debug()
    ))
}

struct ValueReader<'l> {
    layouts: &'l TypeLayouts,
    values_left: usize,
}

impl ValueReader<'_> {
    fn count_value(&mut self, depth: usize) -> Result<(), Obstacle> {
        if depth > MAX_DEPTH || self.values_left == 0 {
            return Err(Obstacle::Invalid("has too many parts or levels".to_owned()));
        }
        self.values_left -= 1;
        Ok(())
    }

    fn variant(&mut self, variant: &Variant, depth: usize) -> Result<Value, Obstacle> {
        self.count_value(depth)?;
        match variant {
            Variant::Variant(inner) => self.variant(inner, depth + 1),
            Variant::Array(array) => {
                let dimensions = array.dimensions.as_deref().unwrap_or_default();
                let depth = depth + dimensions.len().max(1);
                let elements = array.values.iter().map(|element| self.variant(element, depth));
                Ok(nest(elements.collect::<Result<_, _>>()?, dimensions))
            }
            Variant::ExtensionObject(object) => {
                let Some((encoding, body)) = raw_body(object) else { return Ok(Value::Null) };
                let mut body = Decoder::new(body);
                let members = self.structure(self.layouts.definition(encoding)?, &mut body, depth)?;
                if !body.rest.is_empty() {
                    return Err("it has bytes after its last field".into());
                }
                match body.flaw {
                    Some(flaw) => Err(Obstacle::Invalid(flaw.to_owned())),
                    None => Ok(members),
                }
            }
            scalar => decode_scalar(scalar)
                .ok_or_else(|| Obstacle::Invalid("has a data value or diagnostics as its value".to_owned())),
        }
    }

    /// An optional field that is absent is null. A union has only its chosen field.
    fn structure(
        &mut self,
        definition: &StructureDefinition,
        body: &mut Decoder<'_>,
        depth: usize,
    ) -> Result<Value, Obstacle> {
        use StructureType::{
            StructureWithOptionalFields, StructureWithSubtypedValues, Union, UnionWithSubtypedValues,
        };

        self.count_value(depth)?;
        let kind = definition.structure_type;
        let mut fields = definition.fields.as_deref().unwrap_or_default();
        if matches!(kind, Union | UnionWithSubtypedValues) {
            fields = match body.u32()? as usize {
                0 => &[],
                switch => fields.get(switch - 1..switch).ok_or("it chooses a field that its union lacks")?,
            };
        }
        let mut mask = if kind == StructureWithOptionalFields { body.u32()? } else { 0 };

        let mut members = Map::with_capacity(fields.len());
        for field in fields {
            self.count_value(depth)?;
            let mut is_present = true;
            if kind == StructureWithOptionalFields && field.is_optional {
                is_present = mask & 1 != 0;
                mask >>= 1;
            }

            // In these kinds, the flag says that the field names the type of its value.
            let has_subtypes =
                field.is_optional && matches!(kind, StructureWithSubtypedValues | UnionWithSubtypedValues);
            let value =
                if is_present { self.field(field, has_subtypes, body, depth + 1)? } else { Value::Null };
            members.insert(field.name.as_ref(), value);
        }
        Ok(members.into())
    }

    fn field(
        &mut self,
        field: &StructureField,
        has_subtypes: bool,
        body: &mut Decoder<'_>,
        depth: usize,
    ) -> Result<Value, Obstacle> {
        let layout = match self.layouts.layout(&field.data_type)? {
            Layout::Structure(_) | Layout::BuiltIn(ScalarType::ExtensionObject) if has_subtypes => {
                &Layout::BuiltIn(ScalarType::ExtensionObject)
            }
            Layout::BuiltIn(_) if has_subtypes => &Layout::BuiltIn(ScalarType::Variant),
            layout => layout,
        };
        let dimensions = match field.value_rank {
            ..=0 => return self.element(layout, body, depth),
            1 => vec![body.length()? as u32],
            _ => body.list(Decoder::u32)?,
        };

        let count = if dimensions.is_empty() { 0 } else { element_count(&dimensions) };
        let elements = (0..count).map(|_| self.element(layout, body, depth + dimensions.len()));
        Ok(nest(elements.collect::<Result<_, _>>()?, &dimensions))
    }

    fn element(&mut self, layout: &Layout, body: &mut Decoder<'_>, depth: usize) -> Result<Value, Obstacle> {
        match layout {
            Layout::BuiltIn(scalar_type) => self.variant(&body.scalar(*scalar_type)?, depth),
            Layout::Structure(definition) => self.structure(definition, body, depth),
        }
    }
}
