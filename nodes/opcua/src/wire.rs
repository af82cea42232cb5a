//! Decodes the built-in types of the binary encoding, OPC 10000-6, 5.2.2.
//!
//! The decoder of async-opcua 0.19 takes a boolean other than 1 for false, loses its place after an empty array that
//! states its dimensions, and rejects a whole message for one text that is not UTF-8. This one passes over a value that
//! is odd but whose end is known, and notes its flaw.

use std::sync::LazyLock;

use opcua_types::{
    Array, BinaryDecodable, ByteString, ByteStringBody, ContextOwned, DataValue, DateTime, ExpandedNodeId,
    ExtensionObject, Guid, Identifier, LocalizedText, NodeId, QualifiedName, StatusCode, UAString, Variant,
    VariantScalarTypeId as ScalarType,
};

pub(crate) const MAX_ARRAY_LENGTH: usize = 1_000_000;
/// Deeper values could overflow the stack.
const MAX_DEPTH: usize = 16;
const TOO_SHORT: &str = "it ends within a value";

/// What async-opcua needs to encode or decode a built-in type.
pub(crate) static PLAIN_CONTEXT: LazyLock<ContextOwned> =
    LazyLock::new(|| ContextOwned::new_default(Default::default(), Default::default()));

/// The error says why the rest of the bytes cannot be used.
pub(crate) type Decoded<T> = Result<T, &'static str>;

/// What a server has reported for one attribute.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) data: DataValue,
    /// Why the value is not the one that the server means, as a phrase that follows the name of the variable.
    pub(crate) flaw: Option<String>,
}

pub(crate) struct Decoder<'b> {
    pub(crate) rest: &'b [u8],
    /// Why a value so far is not the one that the server means. Its texts have replacement characters.
    pub(crate) flaw: Option<&'static str>,
    depth: usize,
}

impl<'b> Decoder<'b> {
    pub(crate) fn new(bytes: &'b [u8]) -> Self {
        Self { rest: bytes, flaw: None, depth: 0 }
    }

    pub(crate) fn fixed<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or(TOO_SHORT)?;
        self.rest = rest;
        Ok(*bytes)
    }

    pub(crate) fn u8(&mut self) -> Decoded<u8> {
        self.fixed().map(u8::from_le_bytes)
    }

    fn u16(&mut self) -> Decoded<u16> {
        self.fixed().map(u16::from_le_bytes)
    }

    pub(crate) fn u32(&mut self) -> Decoded<u32> {
        self.fixed().map(u32::from_le_bytes)
    }

    pub(crate) fn i32(&mut self) -> Decoded<i32> {
        self.fixed().map(i32::from_le_bytes)
    }

    pub(crate) fn boolean(&mut self) -> Decoded<bool> {
        Ok(self.u8()? != 0)
    }

    pub(crate) fn status(&mut self) -> Decoded<StatusCode> {
        self.u32().map(StatusCode::from)
    }

    pub(crate) fn time(&mut self) -> Decoded<DateTime> {
        Ok(i64::from_le_bytes(self.fixed()?).into())
    }

    /// Returns the length of an array. A null array is empty.
    pub(crate) fn length(&mut self) -> Decoded<usize> {
        match self.i32()? {
            -1 => Ok(0),
            ..-1 => Err("it has a negative length"),
            length if length as usize > MAX_ARRAY_LENGTH => Err("it has an array of over a million elements"),
            length => Ok(length as usize),
        }
    }

    pub(crate) fn list<T>(&mut self, mut element: impl FnMut(&mut Self) -> Decoded<T>) -> Decoded<Vec<T>> {
        (0..self.length()?).map(|_| element(self)).collect()
    }

    /// Returns `None` for the null string.
    pub(crate) fn bytes(&mut self) -> Decoded<Option<&'b [u8]>> {
        let length = match self.i32()? {
            -1 => return Ok(None),
            ..-1 => return Err("it has a negative length"),
            length => length as usize,
        };
        let (bytes, rest) = self.rest.split_at_checked(length).ok_or(TOO_SHORT)?;
        self.rest = rest;
        Ok(Some(bytes))
    }

    pub(crate) fn byte_string(&mut self) -> Decoded<ByteString> {
        Ok(self.bytes()?.map(|bytes| bytes.to_vec().into()).unwrap_or_default())
    }

    pub(crate) fn text(&mut self) -> Decoded<UAString> {
        let Some(bytes) = self.bytes()? else { return Ok(UAString::null()) };
        if str::from_utf8(bytes).is_err() {
            self.flaw = Some("has a text that is not UTF-8");
        }
        Ok(String::from_utf8_lossy(bytes).into_owned().into())
    }

    fn guid(&mut self) -> Decoded<Guid> {
        BinaryDecodable::decode(&mut self.rest, &PLAIN_CONTEXT.context()).map_err(|_| TOO_SHORT)
    }

    pub(crate) fn node_id(&mut self) -> Decoded<NodeId> {
        Ok(self.expanded_node_id()?.node_id)
    }

    pub(crate) fn expanded_node_id(&mut self) -> Decoded<ExpandedNodeId> {
        let mask = self.u8()?;
        let (namespace, identifier) = match mask & 0x3F {
            0 => (0, Identifier::Numeric(self.u8()?.into())),
            1 => (self.u8()?.into(), Identifier::Numeric(self.u16()?.into())),
            2 => (self.u16()?, Identifier::Numeric(self.u32()?)),
            3 => (self.u16()?, Identifier::String(self.text()?)),
            4 => (self.u16()?, Identifier::Guid(self.guid()?)),
            5 => (self.u16()?, Identifier::ByteString(self.byte_string()?)),
            _ => return Err("it has a node id of an unknown form"),
        };
        Ok(ExpandedNodeId {
            node_id: NodeId { namespace, identifier },
            namespace_uri: self.optional(mask & 0x80, Self::text)?.unwrap_or_default(),
            server_index: self.optional(mask & 0x40, Self::u32)?.unwrap_or_default(),
        })
    }

    pub(crate) fn qualified_name(&mut self) -> Decoded<QualifiedName> {
        Ok(QualifiedName { namespace_index: self.u16()?, name: self.text()? })
    }

    pub(crate) fn localized_text(&mut self) -> Decoded<LocalizedText> {
        let mask = self.u8()?;
        Ok(LocalizedText {
            locale: self.optional(mask & 1, Self::text)?.unwrap_or_default(),
            text: self.optional(mask & 2, Self::text)?.unwrap_or_default(),
        })
    }

    /// Leaves the body as it is, so that its faults cannot affect what follows. [`raw_body`] returns it.
    pub(crate) fn extension_object(&mut self) -> Decoded<ExtensionObject> {
        let encoding = self.node_id()?;
        match self.u8()? {
            0 => return Ok(ExtensionObject::null()),
            1 => {}
            2 => self.flaw = Some("is a structure in XML"),
            _ => return Err("it has a structure in an unknown encoding"),
        }

        let body = self.byte_string()?;
        if body.is_null() {
            return Ok(ExtensionObject::null());
        }
        Ok(ExtensionObject::new(ByteStringBody::new(body, encoding)))
    }

    pub(crate) fn skip_diagnostics(&mut self) -> Decoded<()> {
        loop {
            let mask = self.u8()?;
            for index_bit in [1, 2, 4, 8] {
                self.optional(mask & index_bit, Self::i32)?;
            }
            self.optional(mask & 0x10, Self::bytes)?;
            self.optional(mask & 0x20, Self::status)?;
            if mask & 0x40 == 0 {
                return Ok(());
            }
        }
    }

    pub(crate) fn sample(&mut self) -> Decoded<Sample> {
        self.flaw = None;
        let data = self.data_value()?;
        Ok(Sample { data, flaw: self.flaw.map(String::from) })
    }

    fn data_value(&mut self) -> Decoded<DataValue> {
        let mask = self.u8()?;
        Ok(DataValue {
            value: self.optional(mask & 1, Self::variant)?,
            status: self.optional(mask & 2, Self::status)?,
            source_timestamp: self.optional(mask & 4, Self::time)?,
            source_picoseconds: self.optional(mask & 0x10, Self::u16)?,
            server_timestamp: self.optional(mask & 8, Self::time)?,
            server_picoseconds: self.optional(mask & 0x20, Self::u16)?,
        })
    }

    fn variant(&mut self) -> Decoded<Variant> {
        if self.depth == MAX_DEPTH {
            return Err("it is nested too deeply");
        }
        self.depth += 1;
        let variant = self.variant_content();
        self.depth -= 1;
        variant
    }

    fn variant_content(&mut self) -> Decoded<Variant> {
        let mask = self.u8()?;
        let is_array = mask & 0x80 != 0;
        let value_type = match mask & 0x3F {
            0 => {
                self.optional(mask & 0x80, Self::length)?;
                self.optional(mask & 0x40, |this| this.list(Self::u32))?;
                return Ok(Variant::Empty);
            }
            // These are reserved for later types, which will be encoded as bytes.
            26..=31 => {
                self.flaw = Some("has a value of an unknown type");
                ScalarType::ByteString
            }
            id => ScalarType::try_from(u32::from(id)).map_err(|_| "it has a value of an unknown type")?,
        };
        if !is_array && mask & 0x40 == 0 {
            return self.scalar(value_type);
        }

        let values = if is_array {
            self.list(|this| this.scalar(value_type))?
        } else {
            vec![self.scalar(value_type)?]
        };
        let dimensions = self.optional(mask & 0x40, |this| this.list(Self::u32))?;
        let dimensions = dimensions.filter(|dimensions| !dimensions.is_empty());
        if !is_array || dimensions.as_ref().is_some_and(|lengths| element_count(lengths) != values.len()) {
            self.flaw = Some("has dimensions that do not fit its elements");
        }
        Ok(Variant::Array(Box::new(Array { value_type, values, dimensions })))
    }

    pub(crate) fn scalar(&mut self, scalar_type: ScalarType) -> Decoded<Variant> {
        Ok(match scalar_type {
            ScalarType::Boolean => self.boolean()?.into(),
            ScalarType::SByte => i8::from_le_bytes(self.fixed()?).into(),
            ScalarType::Byte => self.u8()?.into(),
            ScalarType::Int16 => i16::from_le_bytes(self.fixed()?).into(),
            ScalarType::UInt16 => self.u16()?.into(),
            ScalarType::Int32 => self.i32()?.into(),
            ScalarType::UInt32 => self.u32()?.into(),
            ScalarType::Int64 => i64::from_le_bytes(self.fixed()?).into(),
            ScalarType::UInt64 => u64::from_le_bytes(self.fixed()?).into(),
            ScalarType::Float => f32::from_le_bytes(self.fixed()?).into(),
            ScalarType::Double => f64::from_le_bytes(self.fixed()?).into(),
            ScalarType::String => self.text()?.into(),
            ScalarType::DateTime => self.time()?.into(),
            ScalarType::Guid => self.guid()?.into(),
            ScalarType::ByteString => self.byte_string()?.into(),
            ScalarType::XmlElement => Variant::XmlElement(self.text()?.as_ref().into()),
            ScalarType::NodeId => self.node_id()?.into(),
            ScalarType::ExpandedNodeId => self.expanded_node_id()?.into(),
            ScalarType::StatusCode => self.status()?.into(),
            ScalarType::QualifiedName => self.qualified_name()?.into(),
            ScalarType::LocalizedText => self.localized_text()?.into(),
            ScalarType::ExtensionObject => Variant::ExtensionObject(self.extension_object()?),
            ScalarType::DataValue => Variant::DataValue(Box::new(self.data_value()?)),
            ScalarType::Variant => Variant::Variant(Box::new(self.variant()?)),
            ScalarType::DiagnosticInfo => {
                self.skip_diagnostics()?;
                Variant::DiagnosticInfo(Box::default())
            }
        })
    }

    /// Decodes a field that is present only if its `bit` of a mask is set.
    fn optional<T>(&mut self, bit: u8, field: impl FnOnce(&mut Self) -> Decoded<T>) -> Decoded<Option<T>> {
        if bit == 0 { Ok(None) } else { field(self).map(Some) }
    }
}

/// Returns the id of the encoding and the bytes of a structure that a [`Decoder`] has returned, unless it is null.
pub(crate) fn raw_body(object: &ExtensionObject) -> Option<(&NodeId, &[u8])> {
    let body = object.inner_as::<ByteStringBody>()?;
    Some((body.encoding_id(), body.raw_body().as_ref()))
}

/// Returns how many elements an array of these dimensions has. A negative length stands for none.
pub(crate) fn element_count(dimensions: &[u32]) -> usize {
    let lengths = dimensions.iter().map(|length| length.cast_signed().max(0) as usize);
    lengths.fold(1, usize::saturating_mul)
}
