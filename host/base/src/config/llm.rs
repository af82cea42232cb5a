//! The `[llm]` config section: the default server and models of the nodes that call language models.

use std::{num::NonZeroU8, path::PathBuf};

use kailash_core::{Error, Result, path_text};
#[cfg(feature = "http")]
use kailash_nodes_ai::llm::{LanguageModelSettings, ServerApi};
use kailash_nodes_kit::secret::SecretRef;
use serde::{Deserialize, Serialize};

/// The default server and models of the nodes that call language models. The host contacts it only when a node does.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct LlmSection {
    /// API of the server: `ollama`, `openai` or `llamacpp`.
    pub backend: String,
    /// Model that generates text for nodes that name none. The default for Ollama is `llama2`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// Model that embeds text for nodes that name none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub embedding_model: Option<String>,
    /// URL of the server, which nodes may call without an entry in `nodes.hosts`. The default for Ollama is the
    /// variable `OLLAMA_HOST`, or else port 11434 of this machine; for llama.cpp it is port 8080 of this machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base_url: Option<String>,
    /// Bearer token of the server, as `env:NAME` or `file:PATH`. A URL in a document never receives it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_key: Option<SecretRef>,
    /// Time to wait for an answer, in seconds.
    pub timeout_s: u64,
    /// The `llama-server` that the host starts to run GGUF files: a path, or a name on `PATH`.
    #[serde(with = "path_text::optional", skip_serializing_if = "Option::is_none")]
    pub llama_server: Option<PathBuf>,
    /// Maximum number of these servers. The default is 2. One more replaces the least recently used.
    /// That server first answers its requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_servers: Option<NonZeroU8>,
    /// Tokens of a prompt and its answer together, for a GGUF file. The default is 4,096; 0 means the model's maximum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub n_ctx: Option<u32>,
    /// Threads that compute, for a GGUF file. By default llama.cpp chooses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub n_threads: Option<u32>,
    /// Layers on the GPU, for a GGUF file; -1 means all. By default llama.cpp chooses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub n_gpu_layers: Option<i32>,
}

impl Default for LlmSection {
    fn default() -> Self {
        Self {
            backend: "ollama".to_owned(),
            model: None,
            embedding_model: None,
            base_url: None,
            api_key: None,
            timeout_s: 120,
            llama_server: None,
            max_servers: None,
            n_ctx: None,
            n_threads: None,
            n_gpu_layers: None,
        }
    }
}

impl LlmSection {
    /// Converts the section to the settings of the service, and checks them.
    #[cfg(feature = "http")]
    #[doc(hidden)]
    pub fn settings(&self) -> Result<LanguageModelSettings> {
        use super::validate::MAX_SECONDS;

        if !(1..=MAX_SECONDS).contains(&self.timeout_s) {
            let message =
                format!("the timeout must be from 1 to {MAX_SECONDS} seconds, not {}", self.timeout_s);
            return Err(Error::invalid("config.invalid", message).at("llm.timeout_s"));
        }
        let mut settings = LanguageModelSettings::default();
        settings.backend = ServerApi::parse(&self.backend).map_err(|error| error.at("llm.backend"))?;
        settings.model.clone_from(&self.model);
        settings.embedding_model.clone_from(&self.embedding_model);
        settings.base_url.clone_from(&self.base_url);
        settings.api_key.clone_from(&self.api_key);
        settings.timeout = Some(std::time::Duration::from_secs(self.timeout_s));
        settings.llama_server.clone_from(&self.llama_server);
        settings.max_servers = self.max_servers;
        settings.gguf.n_ctx = self.n_ctx;
        settings.gguf.n_threads = self.n_threads;
        settings.gguf.n_gpu_layers = self.n_gpu_layers;
        settings.gguf.validate().map_err(|error| {
            let key = format!("llm.{}", error.place().unwrap_or_default());
            error.at(key)
        })?;
        settings.validate().map_err(|error| error.at("llm.base_url"))?;
        Ok(settings)
    }

    /// Rejects an unknown backend, a malformed URL and a timeout out of range.
    #[cfg(feature = "http")]
    pub(super) fn validate(&self) -> Result<()> {
        self.settings().map(drop)
    }

    /// Rejects any setting, because this build has no language models.
    #[cfg(not(feature = "http"))]
    pub(super) fn validate(&self) -> Result<()> {
        if *self == Self::default() {
            return Ok(());
        }
        let error = Error::invalid("config.invalid", "this build has no support for language models");
        Err(error.at("llm").with_hint("build Kailash with the feature `http`"))
    }
}
