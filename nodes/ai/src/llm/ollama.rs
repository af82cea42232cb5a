//! The adapter for Ollama's own API, whose streams are JSON Lines.

use std::{ops::ControlFlow, time::Instant};

use async_trait::async_trait;
use kailash_core::{ErrorKind, Result};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value as Json, json};

use super::{
    ChatMessage, EmbeddingResult, GenerationConfig, GenerationRequest, GenerationResult, LanguageModel,
    ModelInfo, ModelServer, PullListener, PullProgress, TextListener,
    failure::{self, NO_MODEL},
    reasoning::ReasoningSplitter,
    server::MAX_REPLY_BYTES,
    types::validate_chat,
};

/// An Ollama server. [`load`](LanguageModel::load) downloads a model that the server lacks.
#[derive(Clone, Debug)]
pub struct Ollama(ModelServer);

/// A complete answer, or one line of a stream.
#[derive(Deserialize)]
struct OllamaAnswer {
    model: Option<String>,
    response: Option<String>,
    thinking: Option<String>,
    message: Option<OllamaMessage>,
    done: Option<bool>,
    done_reason: Option<String>,
    prompt_eval_count: Option<u64>,
    eval_count: Option<u64>,
}

#[derive(Deserialize)]
struct OllamaMessage {
    content: Option<String>,
    thinking: Option<String>,
}

impl OllamaAnswer {
    fn add_to(&self, splitter: &mut ReasoningSplitter, on_text: TextListener<'_>) {
        let (text, thinking) = match &self.message {
            Some(message) => (&message.content, &message.thinking),
            None => (&self.response, &self.thinking),
        };
        splitter.push_reasoning(thinking.as_deref().unwrap_or_default());
        splitter.push(text.as_deref().unwrap_or_default(), on_text);
    }

    fn into_result(self, model: &str, start: Instant) -> GenerationResult {
        GenerationResult {
            tokens_generated: self.eval_count.unwrap_or(0),
            tokens_prompt: self.prompt_eval_count.unwrap_or(0),
            model: self.model.unwrap_or_else(|| model.to_owned()),
            finish_reason: self.done_reason.unwrap_or_else(|| "stop".to_owned()),
            latency: start.elapsed(),
            ..GenerationResult::default()
        }
    }
}

#[derive(Deserialize)]
struct OllamaModels {
    models: Vec<OllamaModel>,
}

#[derive(Deserialize)]
struct OllamaModel {
    name: String,
    size: Option<u64>,
    context_length: Option<u64>,
    #[serde(default)]
    details: Json,
}

#[derive(Deserialize)]
struct OllamaVectors {
    embeddings: Vec<Vec<f32>>,
    prompt_eval_count: Option<u64>,
}

#[derive(Deserialize)]
struct OllamaVector {
    embedding: Vec<f32>,
}

#[derive(Deserialize)]
struct OllamaPullStep {
    status: String,
    total: Option<u64>,
    completed: Option<u64>,
}

fn generate_body(model: &str, request: &GenerationRequest, stream: bool) -> Result<Json> {
    request.validate()?;
    request.config.ollama_body(json!({
        "model": model,
        "prompt": request.prompt,
        "system": request.system(),
        "raw": request.raw.then_some(true),
        "stream": stream,
    }))
}

impl Ollama {
    /// Creates the adapter for `server`, whose URL is the one before `/api`.
    #[must_use]
    pub fn new(server: ModelServer) -> Self {
        Self(server)
    }

    async fn answer(&self, path: &str, model: &str, body: &Json) -> Result<GenerationResult> {
        let start = Instant::now();
        let answer: OllamaAnswer = self.0.post(path, body).await?;
        if answer.response.is_none() && answer.message.is_none() {
            return Err(failure::bad_reply("it has no text"));
        }
        if answer.done == Some(false) {
            return Err(failure::truncated());
        }
        let mut splitter = ReasoningSplitter::default();
        answer.add_to(&mut splitter, &mut |_| {});
        splitter.finish(answer.into_result(model, start), &mut |_| {}).checked()
    }

    /// Adds the vectors of `texts` to `result`. Without `truncate`, a text that exceeds the context is an error.
    async fn embed_into(&self, result: &mut EmbeddingResult, texts: &[String], truncate: bool) -> Result<()> {
        let body = json!({"model": result.model, "input": texts, "truncate": truncate});
        let reply: OllamaVectors = match self.0.post("api/embed", &body).await {
            Err(error) if error.kind() == ErrorKind::Missing && error.code() == failure::SERVER => {
                self.embed_singly(&result.model, texts).await?
            }
            other => other?,
        };
        result.vectors.extend(reply.embeddings);
        result.tokens = result.tokens.saturating_add(reply.prompt_eval_count.unwrap_or(0));
        Ok(())
    }

    /// Adds the vectors of `texts` to `result` if all fit the context, and returns whether they do.
    async fn embed_uncut(&self, result: &mut EmbeddingResult, texts: &[String]) -> Result<bool> {
        match self.embed_into(result, texts, false).await {
            Err(error) if failure::exceeds_context(error.message()) => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// Embeds through the endpoint of older servers, which takes one text and counts no tokens.
    async fn embed_singly(&self, model: &str, texts: &[String]) -> Result<OllamaVectors> {
        let mut embeddings = Vec::with_capacity(texts.len());
        for text in texts {
            let body = json!({"model": model, "prompt": text});
            embeddings.push(self.0.post::<OllamaVector>("api/embeddings", &body).await?.embedding);
        }
        Ok(OllamaVectors { embeddings, prompt_eval_count: None })
    }

    /// Loads an installed model with a request that has no text.
    async fn load_installed(&self, model: &str) -> Result<()> {
        let body = json!({"model": model, "stream": false});
        match self.0.post::<IgnoredAny>("api/generate", &body).await {
            // A model for embeddings rejects `generate`.
            Err(error) if error.kind() == ErrorKind::Invalid => {
                self.0.post::<IgnoredAny>("api/embed", &json!({"model": model, "input": []})).await.map(drop)
            }
            other => other.map(drop),
        }
    }
}

#[async_trait]
impl LanguageModel for Ollama {
    fn name(&self) -> &'static str {
        "ollama"
    }

    async fn generate(&self, model: &str, request: &GenerationRequest) -> Result<GenerationResult> {
        self.answer("api/generate", model, &generate_body(model, request, false)?).await
    }

    async fn stream(
        &self,
        model: &str,
        request: &GenerationRequest,
        on_text: TextListener<'_>,
    ) -> Result<GenerationResult> {
        let body = generate_body(model, request, true)?;
        let start = Instant::now();
        let mut splitter = ReasoningSplitter::default();
        let mut last = None;
        self.0
            .stream("api/generate", &body, MAX_REPLY_BYTES, |call, line| {
                let answer: OllamaAnswer = call.decode(line)?;
                answer.add_to(&mut splitter, on_text);
                if answer.done != Some(true) {
                    return Ok(ControlFlow::Continue(()));
                }
                last = Some(answer);
                Ok(ControlFlow::Break(()))
            })
            .await?;
        splitter.finish(last.ok_or_else(failure::truncated)?.into_result(model, start), on_text).checked()
    }

    async fn chat(
        &self,
        model: &str,
        messages: &[ChatMessage],
        config: &GenerationConfig,
    ) -> Result<GenerationResult> {
        validate_chat(messages, config)?;
        let body = config.ollama_body(json!({"model": model, "messages": messages, "stream": false}))?;
        self.answer("api/chat", model, &body).await
    }

    async fn embed(&self, model: &str, texts: &[String]) -> Result<EmbeddingResult> {
        let mut result = EmbeddingResult { model: model.to_owned(), ..EmbeddingResult::default() };
        if texts.is_empty() {
            return Ok(result);
        }
        if !self.embed_uncut(&mut result, texts).await? {
            // The server does not say which text is too long.
            for (index, text) in texts.chunks(1).enumerate() {
                if !self.embed_uncut(&mut result, text).await? {
                    self.embed_into(&mut result, text, true).await?;
                    result.cut_texts.push(index);
                }
            }
        }
        result.checked(texts.len())
    }

    async fn list(&self) -> Result<Vec<ModelInfo>> {
        let installed: OllamaModels = self.0.get("api/tags").await?;
        // Older servers lack this endpoint, and then it is unknown what is loaded.
        let running = self.0.get::<OllamaModels>("api/ps").await.ok();
        let describe = |model: OllamaModel| {
            let detail =
                |key: &str| model.details[key].as_str().filter(|text| !text.is_empty()).map(String::from);
            let loaded = running.as_ref().map(|all| all.models.iter().find(|other| other.name == model.name));
            ModelInfo {
                size_bytes: model.size,
                quantization: detail("quantization_level"),
                context_length: loaded.flatten().and_then(|loaded| loaded.context_length),
                parameters: detail("parameter_size"),
                family: detail("family"),
                loaded: loaded.map(|loaded| loaded.is_some()),
                name: model.name.clone(),
            }
        };
        Ok(installed.models.into_iter().map(describe).collect())
    }

    async fn pull(&self, model: &str, on_progress: PullListener<'_>) -> Result<()> {
        // `name` is the key that older servers read. The stream has no limit, because a download may take hours.
        let body = json!({"model": model, "name": model, "stream": true});
        self.0
            .stream("api/pull", &body, usize::MAX, |call, line| {
                let step: OllamaPullStep = call.decode(line)?;
                on_progress(PullProgress {
                    status: failure::printable(&step.status, None),
                    completed_bytes: step.completed.unwrap_or(0),
                    total_bytes: step.total,
                });
                Ok(if step.status == "success" { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            })
            .await
    }

    async fn load(&self, model: &str) -> Result<()> {
        match self.load_installed(model).await {
            Err(error) if error.code() == NO_MODEL => {
                self.pull(model, &mut |_| {}).await?;
                self.load_installed(model).await
            }
            other => other,
        }
    }

    async fn unload(&self, model: &str) -> Result<()> {
        let body = json!({"model": model, "keep_alive": 0, "stream": false});
        self.0.post::<IgnoredAny>("api/generate", &body).await.map(drop)
    }

    async fn health(&self) -> Result<()> {
        self.0.get::<OllamaModels>("api/tags").await.map(drop)
    }
}
