//! Asks a server how its data types are encoded.

use std::time::Duration;

use opcua_types::{
    AttributeId, BrowseDescription, BrowseDirection, BrowseResultMask, DataTypeId, Error as UaError, NodeId,
    ObjectId, ReadValueId, ReferenceTypeId, StatusCode, StructureDefinition, StructureField, StructureType,
    Variant, VariantScalarTypeId as ScalarType,
};
use tokio::time::Instant;

use crate::{
    faults::FaultScope,
    session::ServerSession,
    structures::{Layout, TypeLayouts},
    wire::{Decoded, Decoder, raw_body},
};

/// A new program may change a structure without ending the session.
const LIFETIME: Duration = Duration::from_secs(60);
/// A server could invent types, and supertypes, without end.
const MAX_TYPES: usize = 10_000;
const MAX_SUPERTYPES: usize = 16;

pub(crate) struct TypeCatalog {
    pub(crate) layouts: TypeLayouts,
    /// When the first of the layouts was loaded.
    loaded_at: Option<Instant>,
    wait: Duration,
}

impl TypeCatalog {
    pub(crate) fn new(wait: Duration) -> Self {
        Self { layouts: TypeLayouts::default(), loaded_at: None, wait }
    }

    pub(crate) fn expire(&mut self) {
        if self.loaded_at.is_some_and(|loaded_at| loaded_at.elapsed() > LIFETIME) {
            *self = Self::new(self.wait);
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.layouts.types.len() + self.layouts.encodings.len() >= MAX_TYPES
    }

    /// Adds that the server does not describe `id`, which is a data type or an encoding.
    pub(crate) fn add_undescribed(&mut self, id: NodeId) {
        self.layouts.types.entry(id.clone()).or_insert(None);
        self.layouts.encodings.entry(id).or_insert(None);
        self.loaded_at.get_or_insert_with(Instant::now);
    }

    /// Adds the layout of the data type `id`, or that it has none.
    pub(crate) async fn load_type(&mut self, session: &ServerSession, id: NodeId) -> Result<(), UaError> {
        let layout = self.layout(session, &id).await?;
        self.layouts.types.insert(id, layout);
        self.loaded_at.get_or_insert_with(Instant::now);
        Ok(())
    }

    /// Adds the data type of the structures that are marked with `encoding`, as one of `variable` is.
    pub(crate) async fn load_encoding(
        &mut self,
        session: &ServerSession,
        encoding: NodeId,
        variable: &NodeId,
    ) -> Result<(), UaError> {
        let mut data_type = self.source(session, &encoding, ReferenceTypeId::HasEncoding).await?;

        // Small servers have no nodes for their encodings.
        if data_type.is_none()
            && let Some(Variant::NodeId(declared)) =
                self.attribute(session, variable, AttributeId::DataType).await?
            && let Some(Layout::Structure(definition)) = self.layout(session, &declared).await?
            && definition.default_encoding_id == encoding
        {
            data_type = Some(*declared);
        }

        self.layouts.encodings.insert(encoding, data_type);
        self.loaded_at.get_or_insert_with(Instant::now);
        Ok(())
    }

    async fn layout(&self, session: &ServerSession, id: &NodeId) -> Result<Option<Layout>, UaError> {
        if let Some(layout) = standard_layout(id) {
            return Ok(Some(layout));
        }
        if let Some(Variant::ExtensionObject(object)) =
            self.attribute(session, id, AttributeId::DataTypeDefinition).await?
            && let Some((encoding, body)) = raw_body(&object)
            && *encoding == ObjectId::StructureDefinition_Encoding_DefaultBinary
        {
            return Ok(definition(&mut Decoder::new(body)).ok().map(Layout::Structure));
        }

        // Any other type is encoded as the built-in type that it is derived from.
        let mut subtype = id.clone();
        for _ in 0..MAX_SUPERTYPES {
            let Some(supertype) = self.source(session, &subtype, ReferenceTypeId::HasSubtype).await? else {
                break;
            };
            match standard_layout(&supertype) {
                Some(Layout::Structure(_) | Layout::BuiltIn(ScalarType::ExtensionObject)) => break,
                Some(layout) => return Ok(Some(layout)),
                None => subtype = supertype,
            }
        }
        Ok(None)
    }

    async fn attribute(
        &self,
        session: &ServerSession,
        id: &NodeId,
        attribute: AttributeId,
    ) -> Result<Option<Variant>, UaError> {
        let sample =
            unless_refused(session.read_one(ReadValueId::new(id.clone(), attribute), self.wait).await)?;
        Ok(sample.and_then(|sample| sample.data.value))
    }

    /// Returns the node that has a `reference` to `target`.
    async fn source(
        &self,
        session: &ServerSession,
        target: &NodeId,
        reference: ReferenceTypeId,
    ) -> Result<Option<NodeId>, UaError> {
        let request = BrowseDescription {
            node_id: target.clone(),
            browse_direction: BrowseDirection::Inverse,
            reference_type_id: reference.into(),
            include_subtypes: true,
            node_class_mask: 0,
            result_mask: BrowseResultMask::All as u32,
        };
        let page = unless_refused(session.browse(request, self.wait).await)?;
        let references = page.and_then(|page| page.references).unwrap_or_default();
        Ok(references.into_iter().next().map(|reference| reference.node_id.node_id))
    }
}

/// Returns `None` for a request that the server refuses, although it takes others.
fn unless_refused<T>(answer: Result<T, UaError>) -> Result<Option<T>, UaError> {
    match answer {
        Err(error) if FaultScope::of(error.status()).is_limited_to_request() => Ok(None),
        // A small server may be unable to browse.
        Err(error) if error.status() == StatusCode::BadServiceUnsupported => Ok(None),
        answer => answer.map(Some),
    }
}

/// Knows the built-in types and the usual standard ones, which a small server does not describe.
fn standard_layout(id: &NodeId) -> Option<Layout> {
    use DataTypeId as Id;

    let structure = |encoding: ObjectId, fields: &[(&str, Id)]| {
        let fields = fields.iter().map(|&(name, data_type)| StructureField {
            name: name.into(),
            data_type: data_type.into(),
            value_rank: -1,
            ..StructureField::default()
        });
        Some(Layout::Structure(StructureDefinition {
            default_encoding_id: encoding.into(),
            fields: Some(fields.collect()),
            ..StructureDefinition::default()
        }))
    };
    Some(Layout::BuiltIn(match id.as_data_type_id().ok()? {
        Id::Range => {
            return structure(
                ObjectId::Range_Encoding_DefaultBinary,
                &[("Low", Id::Double), ("High", Id::Double)],
            );
        }
        Id::EUInformation => {
            let fields = [
                ("NamespaceUri", Id::String),
                ("UnitId", Id::Int32),
                ("DisplayName", Id::LocalizedText),
                ("Description", Id::LocalizedText),
            ];
            return structure(ObjectId::EUInformation_Encoding_DefaultBinary, &fields);
        }
        Id::Number | Id::Integer | Id::UInteger => ScalarType::Variant,
        Id::Enumeration => ScalarType::Int32,
        Id::Duration => ScalarType::Double,
        Id::UtcTime => ScalarType::DateTime,
        Id::LocaleId => ScalarType::String,
        // A built-in type has the same number as a data type and in a variant.
        other => ScalarType::try_from(other as u32).ok()?,
    }))
}

fn definition(body: &mut Decoder<'_>) -> Decoded<StructureDefinition> {
    let field = |body: &mut Decoder<'_>| {
        Ok(StructureField {
            name: body.text()?,
            description: body.localized_text()?,
            data_type: body.node_id()?,
            value_rank: body.i32()?,
            array_dimensions: Some(body.list(Decoder::u32)?),
            max_string_length: body.u32()?,
            is_optional: body.boolean()?,
        })
    };
    Ok(StructureDefinition {
        default_encoding_id: body.node_id()?,
        base_data_type: body.node_id()?,
        structure_type: StructureType::try_from(body.i32()?).map_err(|_| "it is of an unknown kind")?,
        fields: Some(body.list(field)?),
    })
}
