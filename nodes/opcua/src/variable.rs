//! The variables of a node, and their node ids.

use std::{fmt, sync::Arc};

use kailash_core::{Error, Map, Result, Text};
use opcua_types::NodeId;

/// A node id whose namespace may be given by its URI.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PortableId {
    /// Replaces the namespace of `id`.
    uri: Option<String>,
    id: NodeId,
}

impl PortableId {
    /// Parses `nsu=URI;ID`, `ns=INDEX;ID`, or an `ID` of `namespace`.
    pub(crate) fn parse(text: &str, namespace: Option<&str>) -> Result<Self> {
        let text = text.trim();
        let (uri, id) = match text.strip_prefix("nsu=").and_then(|rest| rest.split_once(';')) {
            Some((uri, id)) => (Some(uri.replace("%3B", ";").replace("%25", "%")), id),
            None => (namespace.filter(|_| !text.starts_with("ns=")).map(String::from), text),
        };
        let id = id.parse().ok().filter(|_| uri.is_none() || !id.starts_with("ns=")).ok_or_else(|| {
            Error::invalid("opcua.variable", format!("`{text}` is not a node id"))
                .with_hint("write `nsu=URI;s=NAME` or `ns=2;i=7`; `kailash probe opcua` lists them")
        })?;
        Ok(Self { uri, id })
    }
}

impl From<NodeId> for PortableId {
    fn from(id: NodeId) -> Self {
        Self { uri: None, id }
    }
}

impl fmt::Display for PortableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.uri {
            Some(uri) => write!(f, "nsu={uri};{}", self.id.identifier),
            None => write!(f, "ns={};{}", self.id.namespace, self.id.identifier),
        }
    }
}

/// The URIs of a server's namespaces, by their index.
#[derive(Clone, PartialEq)]
pub(crate) struct Namespaces(pub(crate) Vec<String>);

impl Namespaces {
    pub(crate) fn resolve(&self, portable: &PortableId) -> Result<NodeId> {
        let Some(uri) = &portable.uri else { return Ok(portable.id.clone()) };
        match (0..=u16::MAX).zip(&self.0).find(|(_, known)| *known == uri) {
            Some((namespace, _)) => Ok(NodeId { namespace, ..portable.id.clone() }),
            None => Err(Error::invalid("opcua.variable", format!("the server has no namespace `{uri}`"))
                .with_hint(format!("it has {:?}", self.0.get(1..).unwrap_or_default()))),
        }
    }

    /// Returns `id` as text that still holds after the namespaces were renumbered.
    pub(crate) fn portable_text(&self, id: &NodeId) -> String {
        match self.0.get(usize::from(id.namespace)).filter(|uri| id.namespace != 0 && !uri.is_empty()) {
            Some(uri) => format!("nsu={};{}", uri.replace('%', "%25").replace(';', "%3B"), id.identifier),
            None => format!("ns={};{}", id.namespace, id.identifier),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Variable {
    pub(crate) name: Text,
    pub(crate) id: PortableId,
}

/// Parses the parameter `variables`.
pub(crate) fn parse_variables(variables: &Map, namespace: Option<&str>) -> Result<Arc<[Variable]>> {
    if variables.is_empty() {
        return Err(Error::invalid("opcua.variable", "there is no variable").at("variables"));
    }
    let parsed = variables.iter().map(|(name, id)| {
        let text = id.as_str().map_or_else(|| id.to_json(), |text| Ok(text.to_owned()))?;
        let id =
            PortableId::parse(&text, namespace).map_err(|error| error.at(format!("variables.{name}")))?;
        Ok(Variable { name: name.clone(), id })
    });
    parsed.collect()
}
