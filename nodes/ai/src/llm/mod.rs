//! Language models: one trait, its adapters for model servers, and the nodes `LLMAgent` and `Embedding`.
//!
//! ```text
//! node ──ModelChoice──> LanguageModels ──> dyn LanguageModel ──> ModelServer ──> HTTP client, node policy
//!                       defaults, retries,  Ollama, OpenAiCompatible,
//!                       token counts        LlamaCpp, GgufBackend, LocalEmbedder
//! ```

mod agent;
mod answer;
mod backend;
pub mod conformance;
mod embedding;
mod failure;
pub mod files;
mod generation_settings;
mod gguf;
mod lines;
mod llama_cpp;
#[cfg(feature = "embeddings")]
mod local;
mod node_config;
mod ollama;
mod openai;
mod reasoning;
mod selected_model;
mod server;
mod service;
mod settings;
mod similarity;
mod types;
mod usage;

pub use agent::LlmAgent;
pub use backend::{LanguageModel, PullListener, TextListener};
pub use embedding::Embedding;
pub use gguf::GgufOptions;
use kailash_core::{Registry, Result};
pub use llama_cpp::LlamaCpp;
#[cfg(feature = "embeddings")]
pub use local::LocalEmbedder;
pub use ollama::Ollama;
pub use openai::OpenAiCompatible;
pub use server::ModelServer;
pub use service::{LanguageModels, ModelChoice};
pub use settings::{LanguageModelSettings, ServerApi};
pub use types::{
    ChatMessage, ChatRole, EmbeddingResult, GenerationConfig, GenerationRequest, GenerationResult, ModelInfo,
    PullProgress,
};
pub use usage::ModelUsage;

/// Registers the node types of this module.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<LlmAgent>()?;
    registry.register::<Embedding>()
}
