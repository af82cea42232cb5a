//! The adapter for servers with OpenAI's API, whose streams are server-sent events.

use std::{ops::ControlFlow, time::Instant};

use async_trait::async_trait;
use kailash_core::Result;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    ChatMessage, EmbeddingResult, GenerationConfig, GenerationRequest, GenerationResult, LanguageModel,
    ModelInfo, ModelServer, TextListener,
    failure::{TRUNCATED, bad_reply},
    reasoning::ReasoningSplitter,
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

#[derive(Default, Deserialize)]
#[serde(default)]
struct OpenAiMessage {
    /// A text, or a list of parts.
    content: Json,
    /// Servers send the reasoning under either name, or under both.
    reasoning_content: Json,
    reasoning: Json,
    refusal: Option<String>,
}

#[derive(Deserialize)]
struct OpenAiUsage {
    prompt_tokens: Option<u64>,
    completion_tokens: Option<u64>,
}

/// Assembles a result from a complete answer, or from the events of a stream.
struct CompletionReader {
    result: GenerationResult,
    splitter: ReasoningSplitter,
    is_refused: bool,
    start: Instant,
}

impl CompletionReader {
    fn new(model: &str) -> Self {
        let result = GenerationResult { model: model.to_owned(), ..GenerationResult::default() };
        Self { result, splitter: ReasoningSplitter::default(), is_refused: false, start: Instant::now() }
    }

    fn add(&mut self, completion: OpenAiCompletion, on_text: TextListener<'_>) {
        if let Some(model) = completion.model.filter(|model| !model.is_empty()) {
            self.result.model = model;
        }
        if let Some(usage) = completion.usage {
            self.result.tokens_prompt = usage.prompt_tokens.unwrap_or(0);
            self.result.tokens_generated = usage.completion_tokens.unwrap_or(0);
        }
        let Some(choice) = completion.choices.into_iter().flatten().next() else { return };
        if let Some(reason) = choice.finish_reason.filter(|reason| !reason.is_empty()) {
            self.result.finish_reason = reason;
        }
        let message = choice.message.or(choice.delta).unwrap_or_default();
        self.is_refused |= message.refusal.is_some_and(|refusal| !refusal.is_empty());
        self.splitter.push_reasoning(
            message.reasoning_content.as_str().or(message.reasoning.as_str()).unwrap_or_default(),
        );
        for part in message.content.as_array().into_iter().flatten() {
            self.is_refused |= part["type"] == "refusal";
            self.splitter.push_reasoning(&text_of(&part["thinking"]).unwrap_or_default());
        }
        self.splitter.push(&text_of(&message.content).or(choice.text).unwrap_or_default(), on_text);
    }

    fn finish(mut self, on_text: TextListener<'_>) -> Result<GenerationResult> {
        if self.is_refused {
            self.result.finish_reason = "refusal".to_owned();
        } else if self.result.finish_reason.is_empty() {
            self.result.finish_reason.push_str("stop");
        }
        self.result.latency = self.start.elapsed();
        self.splitter.finish(self.result, on_text).checked()
    }
}

/// Returns `content` if it is a text, or its parts of the type `text` if it is a list.
fn text_of(content: &Json) -> Option<String> {
    let Some(parts) = content.as_array() else { return content.as_str().map(String::from) };
    Some(
        parts.iter().filter(|part| part["type"] == "text").filter_map(|part| part["text"].as_str()).collect(),
    )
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

    fn chat_body(&self, model: &str, messages: &[ChatMessage], config: &GenerationConfig) -> Result<Json> {
        config.openai_body(self.limit_name(), json!({"model": name_if_any(model), "messages": messages}))
    }

    /// Returns the name of the limit on the tokens of a chat's answer. OpenAI's newer models reject the old name. Many
    /// other servers ignore the new one, and some dated versions of Azure's API reject it.
    fn limit_name(&self) -> &'static str {
        let host = self.0.url().host_str().unwrap_or_default();
        let is_openai = host == "api.openai.com" || host.ends_with(".api.openai.com");
        let is_azure_v1 = host.ends_with(".azure.com") && self.0.path() == "/openai/v1";

        if is_openai || is_azure_v1 { "max_completion_tokens" } else { "max_tokens" }
    }

    /// Returns the path and the body for `request`.
    fn generate_body(&self, model: &str, request: &GenerationRequest) -> Result<(&'static str, Json)> {
        request.validate()?;
        if !request.raw {
            return Ok((CHAT_PATH, self.chat_body(model, &request.messages(), &request.config)?));
        }
        let fields = json!({"model": name_if_any(model), "prompt": request.prompt});
        Ok(("completions", request.config.openai_body("max_tokens", fields)?))
    }

    async fn answer(&self, path: &str, model: &str, body: &Json) -> Result<GenerationResult> {
        let mut reader = CompletionReader::new(model);
        let completion: OpenAiCompletion = self.0.post(path, body).await?;
        let first = completion.choices.iter().flatten().next();
        if first.is_none_or(|choice| {
            choice.message.is_none() && choice.text.is_none() && choice.finish_reason.is_none()
        }) {
            return Err(bad_reply("it has no choice with a message or a text"));
        }
        reader.add(completion, &mut |_| {});
        reader.finish(&mut |_| {})
    }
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
        let mut reader = CompletionReader::new(model);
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
                    reader.add(call.decode(data)?, on_text);
                }
                Ok(ControlFlow::Continue(()))
            })
            .await;
        match ended {
            // Some servers omit `[DONE]`. The text is complete once it has a finish reason.
            Err(error) if error.code() != TRUNCATED || reader.result.finish_reason.is_empty() => Err(error),
            _ => reader.finish(on_text),
        }
    }

    async fn chat(
        &self,
        model: &str,
        messages: &[ChatMessage],
        config: &GenerationConfig,
    ) -> Result<GenerationResult> {
        validate_chat(messages, config)?;
        self.answer(CHAT_PATH, model, &self.chat_body(model, messages, config)?).await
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
            cut_texts: Vec::new(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_has_the_name_that_its_server_takes() {
        for (url, name) in [
            ("https://api.openai.com", "max_completion_tokens"),
            ("https://eu.api.openai.com/v1", "max_completion_tokens"),
            ("https://plant.openai.azure.com/openai/v1/", "max_completion_tokens"),
            ("https://plant.openai.azure.com/openai/deployments/chat?api-version=2024-06-01", "max_tokens"),
            ("http://127.0.0.1:8000", "max_tokens"),
        ] {
            let adapter = OpenAiCompatible::new(ModelServer::new(url).unwrap());
            assert_eq!(adapter.limit_name(), name, "{url}");
        }
    }
}
