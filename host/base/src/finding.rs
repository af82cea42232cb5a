//! The [`Finding`] type, with which the parts of a host report exposures and risks.

use schemars::JsonSchema;
use serde::Serialize;

/// An exposure or a risk of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Finding {
    /// A stable code for programs.
    #[schemars(extend("examples" = ["http.plain"]))]
    pub code: &'static str,
    /// Whether the finding needs action and is logged at startup. Other findings may be intentional.
    pub warning: bool,
    /// A description of the exposure.
    pub message: String,
    /// How to fix it.
    pub hint: String,
}

impl Finding {
    #[doc(hidden)]
    pub fn open(code: &'static str, message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { code, warning: false, message: message.into(), hint: hint.into() }
    }

    #[doc(hidden)]
    pub fn warning(code: &'static str, message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { warning: true, ..Self::open(code, message, hint) }
    }

    #[doc(hidden)]
    pub fn log(&self) {
        tracing::warn!(target: "kailash::host::finding", code = self.code, hint = self.hint, "{}", self.message);
    }
}
