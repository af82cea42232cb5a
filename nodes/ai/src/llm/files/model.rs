//! The description of a cached model, and what its file name says about it.

use std::path::PathBuf;

use kailash_core::{artifact::ArtifactHash, exec::Timestamp, path_text};
use schemars::JsonSchema;
use serde::Serialize;

const FAMILIES: [&str; 8] = ["llama", "mistral", "mixtral", "phi", "gemma", "qwen", "yi", "falcon"];

/// A file in a [`ModelCache`](super::ModelCache).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct CachedModel {
    /// The name in the cache.
    pub name: String,
    /// The original name of the file; for a download, its path in the repository.
    pub filename: String,
    /// The size of the file.
    pub size_bytes: u64,
    /// The quantization in `filename`, such as `Q4_K_M`.
    pub quantization: Option<String>,
    /// The model family in `filename`, such as `llama`, or `unknown`.
    pub family: String,
    /// When the file was added.
    pub cached_at: Timestamp,
    /// When the file was last added or used.
    pub last_used: Timestamp,
    /// The URL that the file was downloaded from.
    pub source_url: Option<String>,
    /// The SHA-256 checksum of the file when it was added, in hexadecimal.
    pub checksum: String,
    /// The path to read the file from. Eviction may delete a file of the cache; an open file stays readable.
    #[serde(serialize_with = "path_text::serialize")]
    pub path: PathBuf,
    /// The artifact that holds the file. It is `None` for a file of the user, which the cache never deletes.
    pub artifact: Option<ArtifactHash>,
}

/// Returns the last quantization type of llama.cpp in `filename`.
pub(super) fn quantization(filename: &str) -> Option<String> {
    let upper = filename.to_ascii_uppercase();
    let is_type = |word: &&str| {
        let bits = word.strip_prefix("IQ").or_else(|| word.strip_prefix('Q'));
        bits.is_some_and(|bits| bits.starts_with(|c: char| c.is_ascii_digit()))
    };
    upper.rsplit(|c: char| !c.is_ascii_alphanumeric() && c != '_').find_map(|group| {
        let words: Vec<&str> = group.split('_').skip_while(|word| !is_type(word)).collect();
        (!words.is_empty()).then(|| words.join("_"))
    })
}

/// Returns the first family in `filename`. A word may have a prefix, as in `tinyllama`, unless the family is as short
/// as `phi`.
pub(super) fn family(filename: &str) -> &'static str {
    let lower = filename.to_ascii_lowercase();
    let family_of = |word: &str| {
        FAMILIES.into_iter().find(|family| word == *family || family.len() > 3 && word.ends_with(family))
    };
    lower.split(|c: char| !c.is_ascii_alphabetic()).find_map(family_of).unwrap_or("unknown")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_give_quantization_and_family() {
        for (name, expected) in [
            ("llama-2-7b-chat.Q4_K_M.gguf", (Some("Q4_K_M"), "llama")),
            ("tinyllama-1.1b.q8_0.gguf", (Some("Q8_0"), "llama")),
            ("qwen2.5-0.5b-instruct-iq4_xs.gguf", (Some("IQ4_XS"), "qwen")),
            ("dolphin-2.6-mistral-7b.Q5_0.gguf", (Some("Q5_0"), "mistral")),
            ("Phi-3-mini-4k-q4.gguf", (Some("Q4"), "phi")),
            ("onnx/model_q4.onnx", (Some("Q4"), "unknown")),
            ("seq2seq-é.onnx", (None, "unknown")),
        ] {
            assert_eq!((quantization(name).as_deref(), family(name)), expected, "{name}");
        }
    }
}
