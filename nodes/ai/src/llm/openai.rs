//! The adapter for servers with OpenAI's API, whose streams are server-sent events.

use std::{ops::ControlFlow, time::Instant};

use async_trait::async_trait;
use kailash_core::Result;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    ChatMessage, EmbeddingResult, GenerationConfig, GenerationRequest, GenerationResult, LanguageModel,
    ModelInfo, ModelServer, TextListener,
    failure::{TRUNCATED, bad_reply, truncated},
    server::{MAX_REPLY_BYTES, without_nulls},
    types::validate_chat,
};

const CHAT_PATH: &str = "chat/completions";

/// A server with OpenAI's API, such as OpenAI, vLLM or LM Studio. The API cannot download, load or unload models.
#[derive(Clone, Debug)]
pub struct OpenAiCompatible(ModelServer);

/// A complete answer, or one event of a stream.
#[derive(Deserialize)]
struct OpenAiCompletion {
    model: Option<String>,
    choices: Option<Vec<OpenAiChoice>>,
    usage: Option<OpenAiUsage>,
}

#[derive(Deserialize)]
struct OpenAiChoice {
    text: Option<String>,
    message: Option<OpenAiMessage>,
    delta: Option<OpenAiMessage>,
    finish_reason: Option<String>,
}

#[derive(Deserialize)]
struct OpenAiMessage {
    content: Option<String>,
    refusal: Option<String>,
}

#[derive(Deserialize)]
struct OpenAiUsage {
    prompt_tokens: Option<u64>,
    completion_tokens: Option<u64>,
}

impl OpenAiCompletion {
    /// Adds the contents to `result`, and returns the new text.
    fn add_to(self, result: &mut GenerationResult) -> String {
        if let Some(model) = self.model.filter(|model| !model.is_empty()) {
            result.model = model;
        }
        if let Some(usage) = self.usage {
            result.tokens_prompt = usage.prompt_tokens.unwrap_or(0);
            result.tokens_generated = usage.completion_tokens.unwrap_or(0);
        }
        let Some(choice) = self.choices.into_iter().flatten().next() else { return String::new() };
        if let Some(reason) = choice.finish_reason.filter(|reason| !reason.is_empty()) {
            result.finish_reason = reason;
        }
        let content = choice.message.or(choice.delta).and_then(|message| message.content.or(message.refusal));
        let piece = content.or(choice.text).unwrap_or_default();
        result.text.push_str(&piece);
        piece
    }
}

#[derive(Deserialize)]
struct OpenAiList<T> {
    data: Vec<T>,
    model: Option<String>,
    usage: Option<OpenAiUsage>,
}

#[derive(Deserialize)]
struct OpenAiVector {
    index: Option<usize>,
    embedding: Vec<f32>,
}

/// An entry of the list of models. All fields but `id` are extensions of vLLM or llama.cpp.
#[derive(Deserialize)]
pub(super) struct OpenAiModel {
    pub(super) id: String,
    #[serde(default)]
    pub(super) aliases: Json,
    #[serde(default)]
    pub(super) meta: Json,
    #[serde(default)]
    pub(super) status: Json,
    max_model_len: Option<u64>,
}

/// A server with one model needs no name.
fn name_if_any(model: &str) -> Option<&str> {
    (!model.is_empty()).then_some(model)
}

impl OpenAiCompatible {
    /// Creates the adapter for `server`, whose URL is the one before `/chat/completions`. A URL without a path gets
    /// `/v1`.
    #[must_use]
    pub fn new(server: ModelServer) -> Self {
        Self(if server.path().is_empty() { server.with_path("/v1") } else { server })
    }

    pub(super) async fn models(&self) -> Result<Vec<OpenAiModel>> {
        Ok(self.0.get::<OpenAiList<OpenAiModel>>("models").await?.data)
    }

    fn settings(model: &str, config: &GenerationConfig) -> Json {
        without_nulls(json!({
            "model": name_if_any(model),
            "temperature": config.temperature,
            "top_p": config.top_p,
            "top_k": config.top_k,
            "stop": (!config.stop_sequences.is_empty()).then_some(&config.stop_sequences),
            "seed": config.seed,
            "frequency_penalty": config.frequency_penalty,
            "presence_penalty": config.presence_penalty,
            "repeat_penalty": config.repeat_penalty,
        }))
    }

    fn chat_body(&self, model: &str, messages: &[ChatMessage], config: &GenerationConfig) -> Json {
        // OpenAI's newer models reject the old name, and many other servers ignore the new one.
        let is_openai = self.0.url().host_str() == Some("api.openai.com");
        let mut body = Self::settings(model, config);
        body[if is_openai { "max_completion_tokens" } else { "max_tokens" }] = json!(config.max_tokens);
        body["messages"] = json!(messages);
        body
    }

    /// Returns the path and the body for `request`.
    fn generate_body(&self, model: &str, request: &GenerationRequest) -> Result<(&'static str, Json)> {
        request.validate()?;
        if !request.raw {
            return Ok((CHAT_PATH, self.chat_body(model, &request.messages(), &request.config)));
        }
        let mut body = Self::settings(model, &request.config);
        body["max_tokens"] = json!(request.config.max_tokens);
        body["prompt"] = json!(request.prompt);
        Ok(("completions", body))
    }

    async fn answer(&self, path: &str, model: &str, body: &Json) -> Result<GenerationResult> {
        let start = Instant::now();
        let completion: OpenAiCompletion = self.0.post(path, body).await?;
        let first = completion.choices.iter().flatten().next();
        if first.is_none_or(|choice| choice.message.is_none() && choice.text.is_none()) {
            return Err(bad_reply("it has no choice with a message or a text"));
        }
        let mut result = empty_result(model);
        completion.add_to(&mut result);
        finished(result, start)
    }
}

fn empty_result(model: &str) -> GenerationResult {
    GenerationResult { model: model.to_owned(), ..GenerationResult::default() }
}

fn finished(mut result: GenerationResult, start: Instant) -> Result<GenerationResult> {
    // The server gave up in the middle of the answer, with the status 200.
    if matches!(result.finish_reason.as_str(), "abort" | "error") {
        return Err(truncated());
    }
    if result.finish_reason.is_empty() {
        result.finish_reason.push_str("stop");
    }
    Ok(GenerationResult { latency: start.elapsed(), ..result })
}

#[async_trait]
impl LanguageModel for OpenAiCompatible {
    fn name(&self) -> &'static str {
        "openai"
    }

    async fn generate(&self, model: &str, request: &GenerationRequest) -> Result<GenerationResult> {
        let (path, body) = self.generate_body(model, request)?;
        self.answer(path, model, &body).await
    }

    async fn stream(
        &self,
        model: &str,
        request: &GenerationRequest,
        on_text: TextListener<'_>,
    ) -> Result<GenerationResult> {
        let (path, mut body) = self.generate_body(model, request)?;
        body["stream"] = json!(true);
        body["stream_options"] = json!({"include_usage": true});
        let mut result = empty_result(model);
        let start = Instant::now();
        let ended = self
            .0
            .stream(path, &body, MAX_REPLY_BYTES, |call, line| {
                // Older versions of llama.cpp report a failure in a field of their own.
                if let Some(error) = line.strip_prefix(b"error:") {
                    call.decode::<Json>(&[&b"{\"error\":"[..], error, &b"}"[..]].concat())?;
                }
                // Comments and other fields keep the connection alive.
                let data = line.strip_prefix(b"data:").unwrap_or_default().trim_ascii();
                if data == b"[DONE]" {
                    return Ok(ControlFlow::Break(()));
                }
                if !data.is_empty() {
                    let piece = call.decode::<OpenAiCompletion>(data)?.add_to(&mut result);
                    if !piece.is_empty() {
                        on_text(&piece);
                    }
                }
                Ok(ControlFlow::Continue(()))
            })
            .await;
        match ended {
            // Some servers omit `[DONE]`. The text is complete once it has a finish reason.
            Err(error) if error.code() != TRUNCATED || result.finish_reason.is_empty() => Err(error),
            _ => finished(result, start),
        }
    }

    async fn chat(
        &self,
        model: &str,
        messages: &[ChatMessage],
        config: &GenerationConfig,
    ) -> Result<GenerationResult> {
        validate_chat(messages, config)?;
        self.answer(CHAT_PATH, model, &self.chat_body(model, messages, config)).await
    }

    async fn embed(&self, model: &str, texts: &[String]) -> Result<EmbeddingResult> {
        if texts.is_empty() {
            return Ok(EmbeddingResult { model: model.to_owned(), ..EmbeddingResult::default() });
        }
        let body = without_nulls(json!({"model": name_if_any(model), "input": texts}));
        let mut reply: OpenAiList<OpenAiVector> = self.0.post("embeddings", &body).await?;
        reply.data.sort_by_key(|vector| vector.index);
        if reply.data.iter().enumerate().any(|(at, vector)| vector.index.is_some_and(|index| index != at)) {
            return Err(bad_reply("the indices of its vectors are not those of the texts"));
        }
        let result = EmbeddingResult {
            vectors: reply.data.into_iter().map(|vector| vector.embedding).collect(),
            tokens: reply.usage.and_then(|usage| usage.prompt_tokens).unwrap_or(0),
            model: reply.model.unwrap_or_else(|| model.to_owned()),
        };
        result.checked(texts.len())
    }

    async fn list(&self) -> Result<Vec<ModelInfo>> {
        let describe = |model: OpenAiModel| ModelInfo {
            name: model.id,
            context_length: model.max_model_len,
            ..ModelInfo::default()
        };
        Ok(self.models().await?.into_iter().map(describe).collect())
    }

    async fn health(&self) -> Result<()> {
        self.models().await.map(drop)
    }
}
