//! What a record is about: one resource of one edge node.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The longest name of an edge node or a resource, in bytes.
const NAME_LIMIT: usize = 128;

/// One resource of one edge node, such as `cpu` of `berlin-1`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Names", into = "Names")]
pub struct ResourceKey {
    edge_node: Box<str>,
    resource_type: Box<str>,
}

/// A name that is empty or longer than 128 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` must have 1 to {NAME_LIMIT} bytes, and has {length}")]
pub struct InvalidKey {
    /// Which name: `edge_node` or `resource_type`.
    pub field: &'static str,
    /// Its length in bytes.
    pub length: usize,
}

#[derive(Serialize, Deserialize)]
struct Names {
    edge_node: Box<str>,
    resource_type: Box<str>,
}

impl ResourceKey {
    /// The key of `resource_type` on `edge_node`.
    ///
    /// # Errors
    /// [`InvalidKey`] for an empty name and for one longer than 128 bytes.
    pub fn new(edge_node: &str, resource_type: &str) -> Result<Self, InvalidKey> {
        for (field, name) in [("edge_node", edge_node), ("resource_type", resource_type)] {
            if name.is_empty() || name.len() > NAME_LIMIT {
                return Err(InvalidKey { field, length: name.len() });
            }
        }
        Ok(Self { edge_node: edge_node.into(), resource_type: resource_type.into() })
    }

    /// The edge node's name.
    #[must_use]
    pub fn edge_node(&self) -> &str {
        &self.edge_node
    }

    /// The resource's name.
    #[must_use]
    pub fn resource_type(&self) -> &str {
        &self.resource_type
    }
}

impl fmt::Display for ResourceKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} on {}", self.resource_type, self.edge_node)
    }
}

impl TryFrom<Names> for ResourceKey {
    type Error = InvalidKey;

    fn try_from(names: Names) -> Result<Self, InvalidKey> {
        Self::new(&names.edge_node, &names.resource_type)
    }
}

impl From<ResourceKey> for Names {
    fn from(key: ResourceKey) -> Self {
        Self { edge_node: key.edge_node, resource_type: key.resource_type }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_must_be_there_and_short() {
        let long = "x".repeat(129);
        assert_eq!(ResourceKey::new("", "cpu").unwrap_err().field, "edge_node");
        assert_eq!(ResourceKey::new("berlin", &long).unwrap_err().length, 129);
        let saved = serde_json::json!({ "edge_node": long, "resource_type": "cpu" });
        assert!(serde_json::from_value::<ResourceKey>(saved).is_err());
    }
}
