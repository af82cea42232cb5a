//! The option that selects the names and shapes of a node's outputs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The names and shapes of a node's outputs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OutputForm {
    /// The outputs that `kailash nodes NAME` lists.
    #[default]
    Own,
    /// The outputs of the Kailash SDK for Python.
    Sdk,
}

impl OutputForm {
    /// Returns whether this is the SDK's form.
    #[doc(hidden)]
    pub fn is_sdk(self) -> bool {
        self == Self::Sdk
    }
}
