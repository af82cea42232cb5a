//! The requests and results of [`LanguageModel`](super::LanguageModel).

use std::time::Duration;

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

use super::failure::bad_reply;

/// The maximum number of stop sequences.
const MAX_STOP_SEQUENCES: usize = 64;

/// How a model samples its answer. Where a field is `None`, the default of the server applies.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct GenerationConfig {
    /// The maximum number of tokens to generate. Defaults to 1,024.
    pub max_tokens: u32,
    /// The randomness, from 0 (always the most likely token) to 2. Defaults to 0.7.
    pub temperature: f64,
    /// The share of the probability mass to sample from, from 0 to 1. Defaults to 0.9.
    pub top_p: f64,
    /// The number of most likely tokens to sample from. Ollama and llama.cpp default to 40; OpenAI rejects it.
    pub top_k: Option<u32>,
    /// Texts that end the answer and are not part of it.
    pub stop_sequences: Vec<String>,
    /// The seed of the sampler.
    pub seed: Option<u32>,
    /// The penalty for each earlier use of a token, from -2 to 2.
    pub frequency_penalty: Option<f64>,
    /// The penalty for any earlier use of a token, from -2 to 2.
    pub presence_penalty: Option<f64>,
    /// The divisor for the scores of repeated tokens, from 0 to 2. OpenAI rejects it.
    pub repeat_penalty: Option<f64>,
    /// The settings of [`set`](Self::set).
    #[serde(skip)]
    pub(super) further: serde_json::Map<String, serde_json::Value>,
    /// The fields whose defaults are not sent, because a document has left them to the server.
    #[serde(skip)]
    pub(super) omitted: Vec<&'static str>,
}

impl Default for GenerationConfig {
    fn default() -> Self {
        Self {
            max_tokens: 1024,
            temperature: 0.7,
            top_p: 0.9,
            top_k: None,
            stop_sequences: Vec::new(),
            seed: None,
            frequency_penalty: None,
            presence_penalty: None,
            repeat_penalty: None,
            further: serde_json::Map::new(),
            omitted: Vec::new(),
        }
    }
}

impl GenerationConfig {
    /// Checks that every setting is in its range.
    ///
    /// # Errors
    /// Kind `Invalid`, code `llm.request`.
    pub fn validate(&self) -> Result<()> {
        let ranges = [
            ("max_tokens", Some(f64::from(self.max_tokens)), 1.0..=f64::from(i32::MAX)),
            ("temperature", Some(self.temperature), 0.0..=2.0),
            ("top_p", Some(self.top_p), 0.0..=1.0),
            ("frequency_penalty", self.frequency_penalty, -2.0..=2.0),
            ("presence_penalty", self.presence_penalty, -2.0..=2.0),
            ("repeat_penalty", self.repeat_penalty, 0.0..=2.0),
        ];
        for (name, value, range) in ranges {
            if let Some(value) = value.filter(|value| !range.contains(value)) {
                let (min, max) = range.into_inner();
                return Err(invalid_request(format!("`{name}` must be from {min} to {max}, not {value}")));
            }
        }
        if self.stop_sequences.len() > MAX_STOP_SEQUENCES || self.stop_sequences.iter().any(String::is_empty)
        {
            let message = format!("`stop_sequences` must be at most {MAX_STOP_SEQUENCES} non-empty texts");
            return Err(invalid_request(message));
        }
        Ok(())
    }
}

/// Creates the error for a request that is rejected before it is sent.
pub(super) fn invalid_request(message: impl Into<String>) -> Error {
    Error::invalid("llm.request", message)
}

/// A prompt for a model to answer.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct GenerationRequest {
    /// The text of the user.
    pub prompt: String,
    /// Instructions that precede the prompt.
    pub system_prompt: Option<String>,
    /// Whether the model continues `prompt` as it is, without its chat template. Use it for base models.
    pub raw: bool,
    /// The sampling settings.
    pub config: GenerationConfig,
}

impl GenerationRequest {
    /// Creates a request without a system prompt, with the default settings.
    #[must_use]
    pub fn new(prompt: impl Into<String>) -> Self {
        Self { prompt: prompt.into(), system_prompt: None, raw: false, config: GenerationConfig::default() }
    }

    pub(super) fn validate(&self) -> Result<()> {
        // Ollama takes an empty prompt for a request to load the model.
        if self.prompt.is_empty() {
            return Err(invalid_request("the prompt is empty"));
        }
        if self.raw && self.system().is_some() {
            return Err(
                invalid_request("a raw prompt has no system prompt").with_hint("put it into the prompt")
            );
        }
        self.config.validate()
    }

    /// Returns the system prompt, unless it is empty.
    pub(super) fn system(&self) -> Option<&str> {
        self.system_prompt.as_deref().filter(|text| !text.is_empty())
    }

    /// Returns the request as a conversation.
    pub(super) fn messages(&self) -> Vec<ChatMessage> {
        let system = self.system().map(|text| ChatMessage::new(ChatRole::System, text));
        system.into_iter().chain([ChatMessage::new(ChatRole::User, &self.prompt)]).collect()
    }
}

/// The author of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ChatRole {
    /// Instructions for the model.
    System,
    /// The user.
    User,
    /// The model.
    Assistant,
}

/// One message of a conversation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChatMessage {
    /// The author.
    pub role: ChatRole,
    /// The text.
    pub content: String,
}

impl ChatMessage {
    /// Creates a message.
    #[must_use]
    pub fn new(role: ChatRole, content: impl Into<String>) -> Self {
        Self { role, content: content.into() }
    }
}

/// The complete answer of a model.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GenerationResult {
    /// The generated text, without the reasoning.
    pub text: String,
    /// The reasoning that preceded the text; empty if the server sent none.
    pub reasoning: String,
    /// The number of generated tokens; 0 if the server does not report it.
    pub tokens_generated: u64,
    /// The number of tokens of the prompt; 0 if the server does not report it.
    pub tokens_prompt: u64,
    /// The model that answered, as the server names it.
    pub model: String,
    /// Why the answer ended: `stop`, `length` (at `max_tokens`), or another reason of the server.
    pub finish_reason: String,
    /// The time from the request to the end of the answer.
    pub latency: Duration,
}

/// The vectors of a list of texts.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct EmbeddingResult {
    /// One vector for each text, in the order of the texts. All have the same length.
    pub vectors: Vec<Vec<f32>>,
    /// The number of tokens of the texts; 0 if the server does not report it.
    pub tokens: u64,
    /// The model that computed the vectors.
    pub model: String,
    /// The indices of the texts that exceed the context of the model. Their vectors describe only their start.
    pub cut_texts: Vec<usize>,
}

/// A model that a backend offers. A field is `None` if the backend does not report it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ModelInfo {
    /// The name to use in requests.
    pub name: String,
    /// The size of the weights.
    pub size_bytes: Option<u64>,
    /// The quantization, such as `Q4_K_M`.
    pub quantization: Option<String>,
    /// The size of the context window in tokens.
    pub context_length: Option<u64>,
    /// The number of parameters, such as `7B`.
    pub parameters: Option<String>,
    /// The architecture, such as `llama`.
    pub family: Option<String>,
    /// Whether the model is in memory.
    pub loaded: Option<bool>,
}

/// The progress of a model download.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PullProgress {
    /// The current step, in the words of the backend.
    pub status: String,
    /// The bytes of the current file that have arrived.
    pub completed_bytes: u64,
    /// The size of the current file, if it is known.
    pub total_bytes: Option<u64>,
}

/// Checks a conversation and its settings before they are sent.
pub(super) fn validate_chat(messages: &[ChatMessage], config: &GenerationConfig) -> Result<()> {
    if messages.iter().all(|message| message.role == ChatRole::System) {
        return Err(invalid_request("the conversation has no message to answer"));
    }
    config.validate()
}

impl EmbeddingResult {
    /// Returns the result if it has `count` finite vectors of one length.
    pub(super) fn checked(self, count: usize) -> Result<Self> {
        if self.vectors.len() != count {
            return Err(bad_reply(&format!("it has {} vectors for {count} texts", self.vectors.len())));
        }
        let length = self.vectors.first().map_or(0, Vec::len);
        let is_valid = |vector: &Vec<f32>| vector.len() == length && vector.iter().all(|x| x.is_finite());
        if (count > 0 && length == 0) || !self.vectors.iter().all(is_valid) {
            return Err(bad_reply("its vectors are empty, differ in length or are not finite"));
        }
        Ok(self)
    }
}
