//! The service through which nodes call language models: it selects the backend, retries, and counts tokens.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Error, Result, Services, locks::MutexExt};
use kailash_nodes_kit::{
    policy::{FileAccess, NodePolicy},
    secret::SecretRef,
};
use kailash_nodes_net::http::HttpClient;

use super::{
    ChatMessage, EmbeddingResult, GenerationConfig, GenerationRequest, GenerationResult, LanguageModel,
    LanguageModelSettings, ModelServer, ModelUsage, ServerApi,
    backend::UNSUPPORTED,
    failure::NO_MODEL,
    files::ModelCache,
    gguf::{GgufBackend, GgufOptions, GgufSource, ServerPool},
    selected_model::SelectedModel,
    server::DEFAULT_TIMEOUT,
    usage::UsageCounts,
};

/// The retries after a server was busy or unreachable, unless a choice gives another number.
const DEFAULT_RETRIES: u32 = 3;
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of models that [`LanguageModels::unload`] remembers.
const MAX_USED_MODELS: usize = 64;
/// The names of the provider that runs inside the process. The second is the SDK's.
const LOCAL_PROVIDERS: [&str; 2] = ["local", "huggingface"];

/// The language models of a host: its default server and models, and its token counts. Clones share them.
///
/// It contacts a server only when a method needs one. A request is repeated only if the server generated nothing: it
/// was unreachable, busy or still loading its model.
#[derive(Clone, Default)]
pub struct LanguageModels {
    shared: Arc<SharedState>,
    /// The client of the nodes, which enforces `policy`.
    client: HttpClient,
    policy: NodePolicy,
    local: Option<Arc<dyn LanguageModel>>,
    gguf_source: GgufSource,
}

#[derive(Default)]
struct SharedState {
    settings: Mutex<LanguageModelSettings>,
    /// The client for the URL in the settings. The operator chose that server, so no node policy applies.
    trusted_client: HttpClient,
    usage: UsageCounts,
    /// The models that have answered on the default server.
    used: Mutex<BTreeSet<String>>,
    servers: Mutex<Arc<ServerPool>>,
}

/// The server and model that a node asks for. The defaults of the host fill what is `None`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ModelChoice {
    /// The backend: `ollama`, `openai`, `llamacpp`, or `local` for embeddings inside the process.
    pub provider: Option<String>,
    /// The name of the model, or the path of a GGUF file.
    pub model: Option<String>,
    /// The URL of the server, which the node policy must allow. It never receives the key of the host.
    pub base_url: Option<String>,
    /// The bearer token for `base_url`, which the node policy must allow.
    pub api_key: Option<SecretRef>,
    /// How long to wait for an answer.
    pub timeout: Option<Duration>,
    /// The maximum number of retries. Defaults to 3.
    pub max_retries: Option<u32>,
    /// The resources of a GGUF file.
    pub gguf: GgufOptions,
}

/// What a model is selected for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ModelTask {
    Generation,
    Embedding,
}

/// Returns whether `provider` names the backend inside the process.
pub(super) fn is_local(provider: &str) -> bool {
    LOCAL_PROVIDERS.iter().any(|name| name.eq_ignore_ascii_case(provider))
}

impl fmt::Debug for LanguageModels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LanguageModels").finish_non_exhaustive()
    }
}

impl LanguageModels {
    /// Returns the service in `services`, restricted by their node policy. Call it in `NodeType::build`.
    #[must_use]
    pub fn of(services: &Services) -> Self {
        let shared = services.get::<Self>().map(|models| Arc::clone(&models.shared)).unwrap_or_default();
        #[cfg(feature = "embeddings")]
        let local: Option<Arc<dyn LanguageModel>> = Some(Arc::new(super::LocalEmbedder::of(services)));
        #[cfg(not(feature = "embeddings"))]
        let local = None;
        let policy = NodePolicy::of(services);
        let files = FileAccess { dir: services.get().cloned().unwrap_or_default(), policy: policy.clone() };
        let gguf_source = GgufSource { cache: ModelCache::of(services), files };
        Self { shared, client: HttpClient::from_services(services), policy, local, gguf_source }
    }

    /// Replaces the defaults of all clones.
    ///
    /// # Errors
    /// As [`LanguageModelSettings::validate`].
    pub fn configure(&self, settings: LanguageModelSettings) -> Result<()> {
        settings.validate()?;
        *self.shared.servers.locked() = Arc::new(ServerPool::new(settings.max_servers));
        *self.shared.settings.locked() = settings;
        self.shared.used.locked().clear();
        Ok(())
    }

    /// Returns the use of each model since the service was created.
    #[must_use]
    pub fn usage(&self) -> Vec<ModelUsage> {
        self.shared.usage.snapshot()
    }

    /// Returns the backend of `choice`, to stream from it or to manage its models. Calls to it are neither retried nor
    /// counted.
    ///
    /// # Errors
    /// Codes `llm.provider` and `http.url`; the errors of the node policy.
    pub fn backend(&self, choice: &ModelChoice) -> Result<Arc<dyn LanguageModel>> {
        let settings = self.shared.settings.locked().clone();
        let model = choice.model.as_deref().or(settings.model.as_deref()).unwrap_or_default();
        match self.gguf_backend(choice, &settings, model) {
            Some(backend) => Ok(backend),
            None => self.provider_backend(choice),
        }
    }

    fn gguf_backend(
        &self,
        choice: &ModelChoice,
        settings: &LanguageModelSettings,
        model: &str,
    ) -> Option<Arc<dyn LanguageModel>> {
        let program = settings.llama_server.clone().filter(|_| settings.means_file(choice, model))?;
        Some(Arc::new(GgufBackend {
            program,
            options: choice.gguf.or(settings.gguf),
            source: self.gguf_source.clone(),
            pool: Arc::clone(&self.shared.servers.locked()),
            client: self.shared.trusted_client.clone(),
            timeout: choice.timeout.or(settings.timeout).unwrap_or(DEFAULT_TIMEOUT),
            model: model.to_owned(),
        }))
    }

    fn provider_backend(&self, choice: &ModelChoice) -> Result<Arc<dyn LanguageModel>> {
        if choice.provider.as_deref().is_some_and(is_local) {
            return self.local_backend(choice);
        }
        let settings = self.shared.settings.locked().clone();
        let api = choice.provider.as_deref().map_or(Ok(settings.backend), ServerApi::parse)?;
        let confined = |server: ModelServer| server.with_client(self.client.clone());
        let server = match (&choice.base_url, &choice.api_key) {
            (Some(url), key) => {
                key.as_ref().map(|key| self.policy.check_secret(key)).transpose()?;
                confined(ModelServer::new(url)?).with_api_key(key.clone())
            }
            (None, Some(_)) => return Err(unbound_key()),
            (None, None) if api != settings.backend => confined(api.default_server()?),
            (None, None) => match &settings.base_url {
                Some(url) => ModelServer::new(url)?.with_client(self.shared.trusted_client.clone()),
                None => confined(api.default_server()?),
            }
            .with_api_key(settings.api_key),
        };
        Ok(api.adapter(server.with_timeout(choice.timeout.or(settings.timeout).unwrap_or(DEFAULT_TIMEOUT))))
    }

    fn local_backend(&self, choice: &ModelChoice) -> Result<Arc<dyn LanguageModel>> {
        if choice.base_url.is_some() || choice.api_key.is_some() {
            let error = Error::invalid("llm.provider", "the provider `local` calls no server");
            return Err(
                error.with_hint("remove `base_url` and `api_key`, or name the provider of that server")
            );
        }
        self.local.clone().ok_or_else(|| {
            Error::invalid("llm.provider", "this build cannot run models inside the process")
                .with_hint("build with the feature `embeddings`, or name the provider of a server")
        })
    }

    pub(super) fn select(&self, choice: &ModelChoice, task: ModelTask) -> Result<SelectedModel> {
        let backend = self.provider_backend(choice)?;
        let settings = self.shared.settings.locked().clone();
        let api = ServerApi::parse(backend.name()).ok();
        let is_default_server = choice.base_url.is_none() && api == Some(settings.backend);
        let (configured, key, usual) = match task {
            ModelTask::Generation => {
                (settings.model.clone(), "model", api.map_or(Some(""), ServerApi::default_model))
            }
            ModelTask::Embedding => {
                let usual = match api {
                    // An empty name selects the only model of the server.
                    Some(ServerApi::LlamaCpp) => Some(""),
                    #[cfg(feature = "embeddings")]
                    None => Some(super::LocalEmbedder::DEFAULT_MODEL),
                    _ => None,
                };
                (settings.embedding_model.clone(), "embedding_model", usual)
            }
        };
        let model = choice.model.clone().filter(|model| !model.is_empty());
        let model = model.or(configured.filter(|_| is_default_server)).or(usual.map(String::from));
        let model = model.ok_or_else(|| {
            Error::missing(NO_MODEL, format!("no model is named for the provider `{}`", backend.name()))
                .with_hint(format!("set `model` of the node, or `llm.{key}` of the host"))
        })?;
        let timeout = choice.timeout.or(settings.timeout).unwrap_or(DEFAULT_TIMEOUT);
        let max_retries = choice.max_retries.unwrap_or(DEFAULT_RETRIES);
        let gguf = self.gguf_backend(choice, &settings, &model);
        if gguf.is_none() && choice.gguf != GgufOptions::default() {
            tracing::warn!(
                target: "kailash::data",
                model,
                "ignoring `n_ctx`, `n_threads` and `n_gpu_layers`, which need a GGUF file and `llm.llama_server`"
            );
        }
        Ok(SelectedModel {
            is_default_server: is_default_server && gguf.is_none(),
            lacks_program: gguf.is_none() && settings.means_file(choice, &model),
            backend: gguf.unwrap_or(backend),
            model,
            timeout,
            max_retries,
        })
    }

    /// Answers a prompt. A node that calls it declares `Effect::Idempotent` and is host-local.
    ///
    /// # Errors
    /// As [`backend`](Self::backend) and [`LanguageModel::generate`].
    pub async fn generate(
        &self,
        choice: &ModelChoice,
        request: &GenerationRequest,
    ) -> Result<GenerationResult> {
        let selected = self.select(choice, ModelTask::Generation)?;
        let result = selected.retry(|| selected.backend.generate(&selected.model, request)).await?;
        self.record(&selected, &result.model, result.tokens_prompt, result.tokens_generated);
        Ok(result)
    }

    /// Answers the last message of a conversation.
    ///
    /// # Errors
    /// As [`generate`](Self::generate).
    pub async fn chat(
        &self,
        choice: &ModelChoice,
        messages: &[ChatMessage],
        config: &GenerationConfig,
    ) -> Result<GenerationResult> {
        self.chat_with(&self.select(choice, ModelTask::Generation)?, messages, config).await
    }

    pub(super) async fn chat_with(
        &self,
        selected: &SelectedModel,
        messages: &[ChatMessage],
        config: &GenerationConfig,
    ) -> Result<GenerationResult> {
        let result = selected.retry(|| selected.backend.chat(&selected.model, messages, config)).await?;
        self.record(selected, &result.model, result.tokens_prompt, result.tokens_generated);
        Ok(result)
    }

    /// Computes one vector for each text, in one request.
    ///
    /// # Errors
    /// As [`generate`](Self::generate).
    pub async fn embed(&self, choice: &ModelChoice, texts: &[String]) -> Result<EmbeddingResult> {
        self.embed_with(&self.select(choice, ModelTask::Embedding)?, texts).await
    }

    pub(super) async fn embed_with(
        &self,
        selected: &SelectedModel,
        texts: &[String],
    ) -> Result<EmbeddingResult> {
        let result = selected.retry(|| selected.backend.embed(&selected.model, texts)).await?;
        self.record(selected, &result.model, result.tokens, 0);
        Ok(result)
    }

    fn record(&self, selected: &SelectedModel, model: &str, tokens_prompt: u64, tokens_generated: u64) {
        self.shared.usage.record(selected.backend.name(), model, tokens_prompt, tokens_generated);
        let mut used = self.shared.used.locked();
        if selected.is_default_server && used.len() < MAX_USED_MODELS {
            used.insert(selected.model.clone());
        }
    }

    /// Returns whether the default server accepts requests. Waits at most 2 s.
    pub async fn is_available(&self) -> bool {
        let choice = ModelChoice { timeout: Some(HEALTH_TIMEOUT), ..ModelChoice::default() };
        match self.backend(&choice) {
            Ok(backend) => backend.health().await.is_ok(),
            Err(_) => false,
        }
    }

    /// Unloads the models that this service has used on the default server, if that server can unload. Contacts no
    /// server if none was used. Also ends the servers that it has started.
    ///
    /// # Errors
    /// The first error of [`LanguageModel::unload`]. The next call tries the remaining models again.
    pub async fn unload(&self) -> Result<()> {
        self.shared.servers.locked().clear();
        let used = self.shared.used.locked().clone();
        for model in used {
            match self.provider_backend(&ModelChoice::default())?.unload(&model).await {
                Err(error) if ![UNSUPPORTED, NO_MODEL].contains(&error.code()) => return Err(error),
                _ => self.shared.used.locked().remove(&model),
            };
        }
        Ok(())
    }
}

pub(super) fn unbound_key() -> Error {
    Error::invalid("llm.api_key", "`api_key` has no server to go to").with_hint("set `base_url` next to it")
}
