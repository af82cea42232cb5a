//! The option that says which names and shapes the outputs of a node have.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which names and shapes the outputs of a node have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OutputForm {
    /// Those that `kailash nodes NAME` lists.
    #[default]
    Own,
    /// Those that the Kailash SDK for Python gives.
    Sdk,
}

impl OutputForm {
    /// Whether it is that of the SDK.
    #[cfg(any(feature = "edge", feature = "http", feature = "sql"))]
    pub(crate) fn is_sdk(self) -> bool {
        self == Self::Sdk
    }
}
