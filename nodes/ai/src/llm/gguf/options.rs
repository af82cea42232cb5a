//! The settings with which `llama-server` loads a model.

use kailash_core::{Error, Result};
use serde::Deserialize;

/// The resources of a GGUF model. The settings of the host fill what is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct GgufOptions {
    /// The tokens of a prompt and its answer together. Defaults to 4,096; 0 means as many as the model allows.
    pub n_ctx: Option<u32>,
    /// The threads that compute. By default llama.cpp chooses.
    pub n_threads: Option<u32>,
    /// The layers on the GPU; -1 means all. By default llama.cpp chooses.
    pub n_gpu_layers: Option<i32>,
}

/// llama.cpp's own default is the whole context of the model, which can take more memory than its weights.
const DEFAULT_CONTEXT: u32 = 4096;
/// The memory of a batch grows with the square of its tokens.
const MAX_BATCH: u32 = 8192;
/// More than any model has. To llama.cpp, -1 means as many as fit.
const ALL_LAYERS: u32 = 9999;

impl GgufOptions {
    /// Checks the ranges.
    ///
    /// # Errors
    /// Kind `Invalid`, code `config.invalid`, at the name of the field.
    pub fn validate(self) -> Result<()> {
        for (name, value, min, max) in [
            ("n_ctx", self.n_ctx.map(i64::from), 0, 1 << 20),
            ("n_threads", self.n_threads.map(i64::from), 1, 512),
            ("n_gpu_layers", self.n_gpu_layers.map(i64::from), -1, i64::from(ALL_LAYERS)),
        ] {
            if let Some(value) = value.filter(|value| !(min..=max).contains(value)) {
                let message = format!("`{name}` must be from {min} to {max}, not {value}");
                return Err(Error::invalid("config.invalid", message).at(name));
            }
        }
        Ok(())
    }

    pub(in crate::llm) fn or(self, defaults: Self) -> Self {
        Self {
            n_ctx: self.n_ctx.or(defaults.n_ctx),
            n_threads: self.n_threads.or(defaults.n_threads),
            n_gpu_layers: self.n_gpu_layers.or(defaults.n_gpu_layers),
        }
    }

    pub(super) fn arguments(self, embeds: bool) -> Vec<String> {
        let context = self.n_ctx.unwrap_or(DEFAULT_CONTEXT);
        // A text to embed must fit into one batch.
        let batch = embeds.then_some(if context == 0 { MAX_BATCH } else { context.min(MAX_BATCH) });
        let flags = [
            ("--ctx-size", Some(context)),
            ("--threads", self.n_threads),
            ("--n-gpu-layers", self.n_gpu_layers.map(|layers| u32::try_from(layers).unwrap_or(ALL_LAYERS))),
            ("--batch-size", batch),
            ("--ubatch-size", batch),
        ];
        flags
            .into_iter()
            .filter_map(|(flag, value)| Some([flag.to_owned(), value?.to_string()]))
            .flatten()
            .collect()
    }
}
