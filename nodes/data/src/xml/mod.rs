//! `XMLParser`: reads XML documents into values.
//!
//! ```text
//! text or bytes ──decode──> text ──xml::read──> tags and text ──ValueBuilder──> the document, or its rows
//! ```

mod decode;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use kailash_core::{
    Error, ErrorKind, Kind, Result, Retry, Text, Value,
    node::{
        Body, BuildContext, Context, Inputs, NodeType, Output, Outputs, Role, Setup, Spec, StreamAdapter,
    },
    ports,
};
use kailash_nodes_kit::xml::{self, ElementSelector, KeptAttribute, ValueBuilder, ValueShape};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::encoding::Encoding;

const DEFAULT_MAX_BYTES: u64 = 64 << 20;

/// Reads XML into maps, lists and texts. It resolves no entity, and opens no file and no address.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct XmlParser {
    /// The elements that are always lists, such as `Channel`. With its parent, as in `ChannelList/Channel`, a missing
    /// element is an empty list. Any other element becomes a list only where it is repeated, with a warning.
    #[schemars(transform = Role::Data)]
    lists: Vec<String>,
    /// The elements to return as a list of maps in place of the document, such as `Order` or `Samples/*`. A leading `/`
    /// starts at the root. In a stream, each is an item.
    #[schemars(transform = Role::Data)]
    rows: Option<String>,
    /// With `rows`, the field that gets the name of each row's element.
    #[schemars(transform = Role::Data)]
    name_field: Option<String>,
    /// With `rows`, the attributes of enclosing elements that each row gets, such as `{ device: DeviceStream/@name }`.
    #[schemars(transform = Role::Data)]
    keep: BTreeMap<String, String>,
    /// Whether attributes are read. Without them, an element that has only text is always a text.
    attributes: bool,
    /// What the field of an attribute starts with.
    #[schemars(transform = Role::Data)]
    attribute_prefix: String,
    /// The field for the text of an element that is a map.
    #[schemars(transform = Role::Data)]
    text_field: String,
    /// Whether the names of elements keep their namespace prefixes, as in `soap:Body`.
    prefixes: bool,
    /// The encoding of bytes, in place of the one that the document declares. A byte order mark overrules both.
    #[schemars(transform = Role::Data)]
    encoding: Option<String>,
    /// The maximum size of a document in bytes.
    max_bytes: u64,
}

impl Default for XmlParser {
    fn default() -> Self {
        Self {
            lists: Vec::new(),
            rows: None,
            name_field: None,
            keep: BTreeMap::new(),
            attributes: true,
            attribute_prefix: ValueShape::ATTRIBUTE_PREFIX.to_owned(),
            text_field: ValueShape::TEXT_FIELD.to_owned(),
            prefixes: false,
            encoding: None,
            max_bytes: DEFAULT_MAX_BYTES,
        }
    }
}

ports! {
    inputs In {
        XML as Data: required(Kind::Any, "A document as text or bytes, or a list of documents.").streaming(),
    }
    outputs Out {
        DATA: new(
            Kind::Any,
            "A map from the name of the root element to its value, or a list of such maps for a list. With `rows`, the list of all rows.",
        ).streaming(),
    }
}

impl NodeType for XmlParser {
    fn spec() -> Spec {
        Spec::new("XMLParser", "data", "Reads XML from text or bytes into values.").ports(In).ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.rows.is_some() {
            setup.ports.outputs = [Output::new("data", Kind::List, "The rows.").streaming()].into();
        }
        self.reader().map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let reader = self.reader()?;
        let adapter = if self.rows.is_some() { StreamAdapter::PerBatch } else { StreamAdapter::PerItem };
        let read = move |mut inputs: Inputs, cx: &Context| {
            Ok(Outputs::one(reader.read_all(&inputs.value(In::XML)?, cx)?).into())
        };
        Ok(Body::compute(read).bounded().with_stream_adapter(adapter))
    }
}

impl XmlParser {
    fn reader(&self) -> Result<XmlReader> {
        for (key, is_set) in [("name_field", self.name_field.is_some()), ("keep", !self.keep.is_empty())] {
            if is_set && self.rows.is_none() {
                let error = Error::invalid("config.invalid", format!("`{key}` needs `rows`"));
                return Err(error.at(key).with_hint("set `rows` to the repeated element"));
            }
        }

        let selector =
            |key: &str, path: &str| ElementSelector::new(path, self.prefixes).map_err(|error| error.at(key));
        let mut keep = Vec::new();
        for (field, path) in &self.keep {
            let Some((element, attribute)) = path.split_once("/@") else {
                let error =
                    Error::invalid("config.invalid", format!("`{path}` names no attribute of an element"));
                return Err(error.at("keep").with_hint("write it as in `DeviceStream/@name`"));
            };
            keep.push(KeptAttribute {
                field: field.into(),
                element: selector("keep", element)?,
                attribute: attribute.to_owned(),
            });
        }

        let shape = ValueShape {
            lists: self.lists.iter().map(|path| selector("lists", path)).collect::<Result<_>>()?,
            warns_of_repeats: true,
            rows: self.rows.as_deref().map(|path| selector("rows", path)).transpose()?,
            name_field: self.name_field.as_deref().map(Text::from),
            keep,
            attribute_prefix: Some(self.attribute_prefix.clone()).filter(|_| self.attributes),
            text_field: self.text_field.as_str().into(),
            has_prefixes: self.prefixes,
        };
        let encoding = self.encoding.as_deref().map(str::parse::<Encoding>).transpose();
        Ok(XmlReader {
            shape,
            encoding: encoding.map_err(|error| error.at("encoding"))?,
            max_bytes: self.max_bytes,
        })
    }
}

/// The checked settings of a node.
struct XmlReader {
    shape: ValueShape,
    encoding: Option<Encoding>,
    max_bytes: u64,
}

impl XmlReader {
    fn read_all(&self, input: &Value, cx: &Context) -> Result<Value> {
        let mut builder = ValueBuilder::new(&self.shape, cx);
        let Some(documents) = input.as_list() else {
            self.read(input, &mut builder, cx)?;
            let mut values = builder.into_values();
            return Ok(if self.shape.rows.is_some() {
                Value::list(values)
            } else {
                values.pop().unwrap_or_default()
            });
        };

        for (index, document) in (cx.first_index(documents.len())..).zip(documents) {
            self.read(document, &mut builder, cx).map_err(|error| {
                let place = error.place().map(|place| format!(" {place}")).unwrap_or_default();
                error.at(format!("item {index}{place}"))
            })?;
        }
        Ok(Value::list(builder.into_values()))
    }

    fn read(&self, input: &Value, builder: &mut ValueBuilder<'_>, cx: &Context) -> Result<()> {
        let bytes: &[u8] = match input {
            Value::Str(text) => text.as_bytes(),
            Value::Bytes(bytes) => bytes,
            other => {
                let error =
                    Error::invalid("input.kind", format!("XML must be text or bytes, not {}", other.kind()));
                return Err(error.with_hint(
                    "connect the field that holds the XML, as in `from: fetch.response.content`",
                ));
            }
        };
        if bytes.len() as u64 > self.max_bytes {
            let message = format!("the document is larger than {} bytes", self.max_bytes);
            let error = Error::new(ErrorKind::Limit, "xml.too_large", message).with_retry(Retry::Never);
            return Err(error.with_hint("raise `max_bytes`, or ask the device for less"));
        }

        // The builder collects the text, and decoding may take three bytes for one.
        let copies = if input.as_str().is_some() { 1 } else { 4 };
        let _buffers = cx.reserve("the text of an XML document", copies * bytes.len() as u64)?;
        match input.as_str() {
            // A text is decoded already, whatever it declares.
            Some(text) => xml::read(text, builder, cx),
            None => xml::read(&decode::decode(bytes, self.encoding)?, builder, cx),
        }
    }
}
