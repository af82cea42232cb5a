//! Text embeddings inside the process, with BERT models in the ONNX format.

mod embedder;
mod encoder;
mod pooling;
mod source;
#[cfg(test)]
mod tests;
mod tokenizer;

use std::fmt::Display;

pub use embedder::LocalEmbedder;
use kailash_core::Error;

fn model_error(reason: impl Display) -> Error {
    // The reason may quote names from a downloaded file.
    let reason = reason.to_string().replace(char::is_control, " ");
    Error::invalid("model_file.format", format!("the model cannot compute embeddings: {reason}"))
        .with_hint("use a BERT sentence encoder in the ONNX format, such as Xenova/all-MiniLM-L6-v2")
}
