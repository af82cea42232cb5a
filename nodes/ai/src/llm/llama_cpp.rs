//! The adapter for llama.cpp's server: OpenAI's API, and its own endpoints for health and for loading models.

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Retry};
use serde::de::IgnoredAny;
use serde_json::{Value as Json, json};

use super::{
    ChatMessage, EmbeddingResult, GenerationConfig, GenerationRequest, GenerationResult, LanguageModel,
    ModelInfo, ModelServer, OpenAiCompatible, TextListener,
    backend::unsupported,
    failure::{self, LOADING},
    openai::OpenAiModel,
};

/// A `llama-server`. With one model (`--model`), it ignores the names in requests and cannot unload the model. As a
/// router (`--models-dir`), it loads and unloads models by name. It cannot download them.
#[derive(Clone, Debug)]
pub struct LlamaCpp {
    server: ModelServer,
    api: OpenAiCompatible,
}

/// Returns a router's state of `model`, such as `loading`. A server with one model reports none.
fn state(model: &OpenAiModel) -> Option<&str> {
    model.status["value"].as_str()
}

impl LlamaCpp {
    /// Creates the adapter for `server`, whose URL may end in `/v1`.
    #[must_use]
    pub fn new(server: ModelServer) -> Self {
        let root = server.path().strip_suffix("/v1").unwrap_or(server.path()).to_owned();
        let api = OpenAiCompatible::new(server.clone().with_path(&format!("{root}/v1")));
        Self { server: server.with_path(&root), api }
    }

    /// Returns the model that answers requests for `name`.
    async fn find(&self, name: &str) -> Result<OpenAiModel> {
        let answers = |model: &OpenAiModel| {
            let mut aliases = model.aliases.as_array().into_iter().flatten();
            state(model).is_none() || model.id == name || aliases.any(|alias| alias == name)
        };
        let found = self.api.models().await?.into_iter().find(answers);
        found.ok_or_else(|| failure::missing_model(format!("the model server has no model `{name}`")))
    }

    async fn is_loaded(&self, name: &str) -> Result<bool> {
        let model = match self.find(name).await {
            Err(error) if error.code() == LOADING => return Ok(false),
            other => other?,
        };
        match state(&model) {
            Some("loading") => Ok(false),
            Some("unloaded") => {
                let message = format!("the model server could not load `{name}`");
                let error = Error::new(ErrorKind::Unavailable, failure::SERVER, message);
                Err(error.with_retry(Retry::Never).with_hint("its log has the reason"))
            }
            _ => Ok(true),
        }
    }

    async fn is_unloaded(&self, name: &str) -> Result<bool> {
        Ok(state(&self.find(name).await?) == Some("unloaded"))
    }
}

#[async_trait]
impl LanguageModel for LlamaCpp {
    fn name(&self) -> &'static str {
        "llamacpp"
    }

    async fn generate(&self, model: &str, request: &GenerationRequest) -> Result<GenerationResult> {
        self.api.generate(model, request).await
    }

    async fn stream(
        &self,
        model: &str,
        request: &GenerationRequest,
        on_text: TextListener<'_>,
    ) -> Result<GenerationResult> {
        self.api.stream(model, request, on_text).await
    }

    async fn chat(
        &self,
        model: &str,
        messages: &[ChatMessage],
        config: &GenerationConfig,
    ) -> Result<GenerationResult> {
        self.api.chat(model, messages, config).await
    }

    async fn embed(&self, model: &str, texts: &[String]) -> Result<EmbeddingResult> {
        self.api.embed(model, texts).await
    }

    async fn list(&self) -> Result<Vec<ModelInfo>> {
        let describe = |model: OpenAiModel| ModelInfo {
            size_bytes: model.meta["size"].as_u64(),
            context_length: model.meta["n_ctx"].as_u64().or(model.meta["n_ctx_train"].as_u64()),
            parameters: model.meta["n_params"].as_u64().map(|count| count.to_string()),
            loaded: Some(state(&model).is_none_or(|state| state == "loaded")),
            name: model.id,
            ..ModelInfo::default()
        };
        Ok(self.api.models().await?.into_iter().map(describe).collect())
    }

    async fn load(&self, model: &str) -> Result<()> {
        let must_start = match self.is_unloaded(model).await {
            Err(error) if error.code() == LOADING => false,
            other => other?,
        };
        if must_start {
            self.server.post::<IgnoredAny>("models/load", &json!({"model": model})).await?;
        }
        self.server.wait_until("load the model", || self.is_loaded(model)).await
    }

    async fn unload(&self, model: &str) -> Result<()> {
        let found = self.find(model).await?;
        match state(&found) {
            None => Err(unsupported(self.name(), "unload its only model")),
            Some("unloaded") => Ok(()),
            Some(_) => {
                self.server.post::<IgnoredAny>("models/unload", &json!({"model": model})).await?;
                self.server.wait_until("unload the model", || self.is_unloaded(model)).await
            }
        }
    }

    async fn health(&self) -> Result<()> {
        // Many other servers have this path, and use the same default port.
        let reply: Json = self.server.get("health").await?;
        if reply["status"] == "ok" { Ok(()) } else { Err(failure::bad_reply("its status is not `ok`")) }
    }
}
