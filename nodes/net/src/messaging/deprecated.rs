//! The released form of `PayloadFormat`. Programs may match it exhaustively, so it gets no new variant.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How the content of a message is decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MessageFormat {
    /// A value parsed from JSON.
    Json,
    /// UTF-8 text.
    #[default]
    Text,
    /// Raw bytes.
    Bytes,
}
