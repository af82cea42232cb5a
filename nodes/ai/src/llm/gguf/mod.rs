//! The backend for GGUF files: it runs each model in a `llama-server` that this process starts.
//!
//! ```text
//! path or name ──GgufSource──> files ──ServerPool──> ServerProcess <──HTTP── LlamaCpp
//! ```

mod options;
mod pool;
mod process;
mod source;

use std::{path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result};
use kailash_nodes_kit::blocking::blocking;
use kailash_nodes_net::http::HttpClient;
use tokio::time::timeout;

pub use self::options::GgufOptions;
pub(super) use self::{pool::ServerPool, source::GgufSource};
use self::{
    process::{ServerProcess, ServerSpec},
    source::GgufFile,
};
use super::{
    ChatMessage, EmbeddingResult, GenerationConfig, GenerationRequest, GenerationResult, LanguageModel,
    LlamaCpp, ModelInfo, TextListener,
    failure::{LOADING, TRUNCATED},
    files::{CachedModel, split::whole_name},
};

/// How long a request with a broken connection waits to learn that its server has crashed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns whether `name` has the extension of a GGUF file.
pub(super) fn is_gguf(name: &str) -> bool {
    name.rsplit_once('.').is_some_and(|(_, extension)| extension.eq_ignore_ascii_case("gguf"))
}

pub(super) struct GgufBackend {
    pub(super) program: PathBuf,
    pub(super) options: GgufOptions,
    pub(super) source: GgufSource,
    pub(super) pool: Arc<ServerPool>,
    pub(super) client: HttpClient,
    pub(super) timeout: Duration,
    /// The model that `health` looks for.
    pub(super) model: String,
}

/// Keeps a server running for one request.
struct ServerLease {
    api: LlamaCpp,
    process: Arc<ServerProcess>,
}

impl ServerLease {
    /// Replaces the error of a broken connection by the reason of the crash.
    async fn explain<T>(&self, outcome: Result<T>) -> Result<T> {
        match outcome {
            Err(error) if ["http.io", TRUNCATED].contains(&error.code()) => {
                Err(timeout(EXIT_TIMEOUT, self.process.exit_error()).await.unwrap_or(error))
            }
            other => other,
        }
    }

    /// Also restores the name of the model, because the server knows only that of a link.
    async fn answer(&self, model: &str, outcome: Result<GenerationResult>) -> Result<GenerationResult> {
        Ok(GenerationResult { model: model.to_owned(), ..self.explain(outcome).await? })
    }
}

impl GgufBackend {
    async fn files(&self, model: &str) -> Result<Vec<GgufFile>> {
        let source = self.source.clone();
        let model = model.to_owned();
        blocking(move || source.find(&model)).await
    }

    async fn lease(&self, model: &str, embeds: bool) -> Result<ServerLease> {
        let files = self.files(model).await?;
        let spec = ServerSpec { program: self.program.clone(), files, options: self.options, embeds };
        let late = |reason: &str| {
            let message = format!("`{model}` is not loaded after {:?}; {reason}", self.timeout);
            Error::new(ErrorKind::Unavailable, LOADING, message)
        };
        let process = timeout(self.timeout, self.pool.get(spec)).await.map_err(|_| {
            late("other models are still answering").with_hint("raise `llm.max_servers` or `timeout_s`")
        })??;
        let server = timeout(self.timeout, process.address())
            .await
            .map_err(|_| late(&process.quote_log()).with_hint("raise `timeout_s`"))?
            .map_err(|error| error.at(model))?;
        let api = LlamaCpp::new(server.with_client(self.client.clone()).with_timeout(self.timeout));
        Ok(ServerLease { api, process })
    }
}

#[async_trait]
impl LanguageModel for GgufBackend {
    fn name(&self) -> &'static str {
        "llamacpp"
    }

    async fn generate(&self, model: &str, request: &GenerationRequest) -> Result<GenerationResult> {
        let lease = self.lease(model, false).await?;
        lease.answer(model, lease.api.generate(model, request).await).await
    }

    async fn stream(
        &self,
        model: &str,
        request: &GenerationRequest,
        on_text: TextListener<'_>,
    ) -> Result<GenerationResult> {
        let lease = self.lease(model, false).await?;
        lease.answer(model, lease.api.stream(model, request, on_text).await).await
    }

    async fn chat(
        &self,
        model: &str,
        messages: &[ChatMessage],
        config: &GenerationConfig,
    ) -> Result<GenerationResult> {
        let lease = self.lease(model, false).await?;
        lease.answer(model, lease.api.chat(model, messages, config).await).await
    }

    async fn embed(&self, model: &str, texts: &[String]) -> Result<EmbeddingResult> {
        let lease = self.lease(model, true).await?;
        let result = lease.explain(lease.api.embed(model, texts).await).await?;
        Ok(EmbeddingResult { model: model.to_owned(), ..result })
    }

    async fn list(&self) -> Result<Vec<ModelInfo>> {
        let source = self.source.clone();
        let describe = |model: CachedModel| ModelInfo {
            name: whole_name(&model.name).to_owned(),
            quantization: model.quantization,
            family: Some(model.family),
            ..ModelInfo::default()
        };
        let mut models: Vec<_> = blocking(move || source.cached()).await?.into_iter().map(describe).collect();
        models.dedup_by(|a, b| a.name == b.name);
        Ok(models)
    }

    async fn load(&self, model: &str) -> Result<()> {
        self.lease(model, false).await?.api.load(model).await
    }

    async fn unload(&self, model: &str) -> Result<()> {
        let files = self.files(model).await?;
        self.pool.remove_if(|spec| spec.files == files);
        Ok(())
    }

    async fn health(&self) -> Result<()> {
        self.files(&self.model).await.map(drop)
    }
}
