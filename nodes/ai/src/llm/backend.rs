//! The trait that every backend of language models implements.

use async_trait::async_trait;
use kailash_core::{Error, Result};

use super::{
    ChatMessage, EmbeddingResult, GenerationConfig, GenerationRequest, GenerationResult, ModelInfo,
    PullProgress,
};

/// Receives each piece of an answer as the model generates it.
pub type TextListener<'a> = &'a mut (dyn FnMut(&str) + Send);

/// Receives the progress of a download.
pub type PullListener<'a> = &'a mut (dyn FnMut(PullProgress) + Send);

/// A backend that runs language models: a server, or a runtime inside the process.
///
/// A method makes one attempt; its error carries the retry advice. Dropping its future cancels the request. A backend
/// that lacks an operation fails with kind `Invalid`, code `llm.unsupported`, which is what the defaults do.
/// [`conformance`](super::conformance) checks an implementation.
#[async_trait]
pub trait LanguageModel: Send + Sync {
    /// Returns the name of the backend in results, metrics and messages, such as `ollama`.
    fn name(&self) -> &'static str;

    /// Answers a prompt.
    ///
    /// # Errors
    /// Codes `llm.request`, `llm.model`, `llm.server` and `llm.reply`; connection errors.
    async fn generate(&self, _model: &str, _request: &GenerationRequest) -> Result<GenerationResult> {
        Err(unsupported(self.name(), "generate text"))
    }

    /// Like [`generate`](Self::generate), and passes each piece of the text to `on_text` as it arrives.
    /// That includes reasoning without an opening tag, which only the result has separately.
    ///
    /// # Errors
    /// As [`generate`](Self::generate), also after the first piece; code `llm.truncated` if the stream ends early.
    async fn stream(
        &self,
        model: &str,
        request: &GenerationRequest,
        on_text: TextListener<'_>,
    ) -> Result<GenerationResult> {
        let result = self.generate(model, request).await?;
        on_text(&result.text);
        Ok(result)
    }

    /// Answers the last message of a conversation.
    ///
    /// # Errors
    /// As [`generate`](Self::generate).
    async fn chat(
        &self,
        _model: &str,
        _messages: &[ChatMessage],
        _config: &GenerationConfig,
    ) -> Result<GenerationResult> {
        Err(unsupported(self.name(), "chat"))
    }

    /// Computes one vector for each text.
    ///
    /// # Errors
    /// As [`generate`](Self::generate).
    async fn embed(&self, _model: &str, _texts: &[String]) -> Result<EmbeddingResult> {
        Err(unsupported(self.name(), "embed text"))
    }

    /// Lists the models that the backend can run without a download.
    ///
    /// # Errors
    /// Codes `llm.server` and `llm.reply`; connection errors.
    async fn list(&self) -> Result<Vec<ModelInfo>>;

    /// Downloads a model.
    ///
    /// # Errors
    /// As [`stream`](Self::stream).
    async fn pull(&self, _model: &str, _on_progress: PullListener<'_>) -> Result<()> {
        Err(unsupported(self.name(), "download models"))
    }

    /// Loads a model into memory, so that the first request does not wait for it.
    ///
    /// # Errors
    /// As [`generate`](Self::generate).
    async fn load(&self, _model: &str) -> Result<()> {
        Err(unsupported(self.name(), "load models"))
    }

    /// Frees the memory of a model.
    ///
    /// # Errors
    /// As [`generate`](Self::generate).
    async fn unload(&self, _model: &str) -> Result<()> {
        Err(unsupported(self.name(), "unload models"))
    }

    /// Checks that the backend accepts requests.
    ///
    /// # Errors
    /// The reason why it does not.
    async fn health(&self) -> Result<()>;
}

/// The code of an operation that a backend lacks.
pub(super) const UNSUPPORTED: &str = "llm.unsupported";

pub(super) fn unsupported(backend: &str, operation: &str) -> Error {
    Error::invalid(UNSUPPORTED, format!("the backend `{backend}` cannot {operation}"))
}
