//! How the vectors of a text's tokens become one vector.

use std::path::Path;

use kailash_core::Result;
use serde_json::{Map, Value as Json};

use super::{
    encoder::{MAX_JSON_BYTES, read_file},
    model_error,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PoolingMode {
    Mean,
    FirstToken,
}

impl PoolingMode {
    /// Reads the config of sentence-transformers, whose default for a model without one is the mean. Blocks.
    pub(super) fn read(path: Option<&Path>) -> Result<Self> {
        path.map_or(Ok(Self::Mean), |path| Self::parse(&read_file(path, MAX_JSON_BYTES)?))
    }

    fn parse(json: &[u8]) -> Result<Self> {
        let config: Map<String, Json> = serde_json::from_slice(json)
            .map_err(|error| model_error(format!("its pooling config is malformed: {error}")))?;
        let enabled = config.iter().filter(|(_, value)| value.as_bool() == Some(true));
        let modes: Vec<&str> = match config.get("pooling_mode").and_then(Json::as_str) {
            Some(mode) => vec![mode],
            None => enabled.filter_map(|(key, _)| key.strip_prefix("pooling_mode_")).collect(),
        };
        match modes[..] {
            // These differ only in the length of the vector.
            ["mean" | "mean_tokens" | "mean_sqrt_len_tokens"] => Ok(Self::Mean),
            ["cls" | "cls_token"] => Ok(Self::FirstToken),
            _ => Err(model_error(format!("its pooling is {modes:?}, not the mean or the first token"))),
        }
    }

    /// Returns how many of the leading `tokens` of a text count.
    pub(super) fn pooled_tokens(self, tokens: usize) -> usize {
        match self {
            Self::Mean => tokens,
            Self::FirstToken => 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_selects_one_supported_mode() {
        for (json, expected) in [
            (
                r#"{"pooling_mode_cls_token": false, "pooling_mode_mean_tokens": true}"#,
                Some(PoolingMode::Mean),
            ),
            (r#"{"pooling_mode_cls_token": true, "include_prompt": true}"#, Some(PoolingMode::FirstToken)),
            (r#"{"pooling_mode": "cls"}"#, Some(PoolingMode::FirstToken)),
            (r#"{"pooling_mode_cls_token": true, "pooling_mode_mean_tokens": true}"#, None),
            (r#"{"pooling_mode_max_tokens": true}"#, None),
        ] {
            assert_eq!(PoolingMode::parse(json.as_bytes()).ok(), expected, "{json}");
        }
    }
}
