//! The key that identifies one resource of one edge node.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The maximum length of the name of an edge node or resource.
const MAX_NAME_BYTES: usize = 128;

/// One resource of one edge node, such as `cpu` of `berlin-1`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "RawResourceKey", into = "RawResourceKey")]
pub struct ResourceKey {
    edge_node: Box<str>,
    resource_type: Box<str>,
}

/// A name that is empty or longer than 128 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` must have 1 to {MAX_NAME_BYTES} bytes, but has {length}")]
pub struct InvalidKey {
    /// The invalid field: `edge_node` or `resource_type`.
    pub field: &'static str,
    /// Its length in bytes.
    pub length: usize,
}

#[derive(Serialize, Deserialize)]
struct RawResourceKey {
    edge_node: Box<str>,
    resource_type: Box<str>,
}

impl ResourceKey {
    /// Creates the key of `resource_type` on `edge_node`.
    ///
    /// # Errors
    /// [`InvalidKey`] if a name is empty or longer than 128 bytes.
    pub fn new(edge_node: &str, resource_type: &str) -> Result<Self, InvalidKey> {
        for (field, name) in [("edge_node", edge_node), ("resource_type", resource_type)] {
            if name.is_empty() || name.len() > MAX_NAME_BYTES {
                return Err(InvalidKey { field, length: name.len() });
            }
        }
        Ok(Self { edge_node: edge_node.into(), resource_type: resource_type.into() })
    }

    /// Returns the name of the edge node.
    #[must_use]
    pub fn edge_node(&self) -> &str {
        &self.edge_node
    }

    /// Returns the name of the resource.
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

impl TryFrom<RawResourceKey> for ResourceKey {
    type Error = InvalidKey;

    fn try_from(raw: RawResourceKey) -> Result<Self, InvalidKey> {
        Self::new(&raw.edge_node, &raw.resource_type)
    }
}

impl From<ResourceKey> for RawResourceKey {
    fn from(key: ResourceKey) -> Self {
        Self { edge_node: key.edge_node, resource_type: key.resource_type }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_rejects_empty_and_overlong_names() {
        let long = "x".repeat(129);
        assert_eq!(ResourceKey::new("", "cpu").unwrap_err().field, "edge_node");
        assert_eq!(ResourceKey::new("berlin", &long).unwrap_err().length, 129);
        let saved = serde_json::json!({ "edge_node": long, "resource_type": "cpu" });
        assert!(serde_json::from_value::<ResourceKey>(saved).is_err());
    }
}
