//! `LLMAgent`: asks a language model to answer a conversation.

use kailash_core::{
    Kind, Result, Value, from_value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Setup, Spec},
    ports, value,
};
use serde::Deserialize;

use super::{
    ChatMessage, ChatRole, GenerationConfig, LanguageModels, ModelChoice,
    node_config::{self, model_node_config, text},
    service::ModelTask,
    types::invalid_request,
};

model_node_config! {
    /// Asks a language model to answer a prompt or a conversation.
    ///
    /// The model runs on Ollama, on llama.cpp's server or on a service with OpenAI's API. A journal records the answer,
    /// so a resumed run does not ask again. Only a request that a crash interrupted is repeated.
    pub struct LlmAgent {
        /// Whether to accept an answer that the context or the server has cut off. Otherwise that fails the node, unless
        /// `generation_config` has `max_tokens`, or the workflow reads `response.finish_reason`.
        #[serde(default)]
        allow_cut: bool,
    }
}

ports! {
    inputs In {
        PROVIDER as Selector: optional(
            Kind::Text,
            "ollama, openai or llamacpp. The default is that of the host, or ollama.",
        ),
        MODEL as Selector: optional(
            Kind::Text,
            "The name of the model, or a GGUF file. The default is that of the host, or llama2 for Ollama.",
        ),
        PROMPT as Data: optional(Kind::Text, "A message of the user, which follows `messages`."),
        MESSAGES as Data: optional(
            Kind::List,
            "The conversation, as maps of `role` (system, user or assistant) and `content` (text).",
        ),
        SYSTEM_PROMPT as Data: optional(Kind::Text, "Instructions that precede the conversation."),
        GENERATION_CONFIG as Data: optional(
            Kind::Map,
            "The settings to send; for all others, the server's defaults apply. Among them are max_tokens, \
             temperature, top_p, top_k, stop, seed, num_ctx, think, format, response_format and keep_alive.",
        ),
    }
    outputs Out {
        CONTENT: new(Kind::Text, "The text of the answer, without the reasoning."),
        RESPONSE: new(Kind::Map, "A map of content, reasoning, role, model, finish_reason and usage."),
        USAGE: new(Kind::Map, "A map of prompt_tokens, completion_tokens and total_tokens."),
        METADATA: new(Kind::Map, "A map of provider, model and latency_ms."),
        SUCCESS: new(Kind::Bool, "Always true, because a failed request fails the node."),
    }
}

/// The field that reports an answer that is cut off.
const FINISH_REASON: &str = "response.finish_reason";

impl NodeType for LlmAgent {
    fn spec() -> Spec {
        Spec::new("LLMAgent", "llm", "Asks a language model to answer a prompt or a conversation.")
            .ports(In)
            .ports(Out)
            // `Effectful` would fail a run that crashed while it waited, although no answer was received.
            .effect(Effect::Idempotent)
            .host_local()
            .reports_in(&[FINISH_REASON])
    }

    fn sdk(_: &str) -> SdkNode {
        const TOOLS: &str = "the node calls no tools; route its answer to other nodes";
        const MCP: &str = "the node has no MCP client; pass the context in `messages`";
        const MEMORY: &str = "the node keeps no conversations; pass the earlier turns in `messages`";
        const COSTS: &str = "the node has no prices; the host's metrics and the output `usage` count tokens";
        let any_bool = || [true.into(), false.into()];
        SdkNode::new()
            .rename("timeout", "timeout_s")
            .only("tools", value!([]), TOOLS)
            .only("tool_execution_config", value!({}), TOOLS)
            .only("auto_discover_tools", false, TOOLS)
            // Without tools and servers, which are refused, these two change nothing in the SDK either.
            .only_of("auto_execute_tools", any_bool(), TOOLS)
            .only_of("use_real_mcp", any_bool(), MCP)
            .only("mcp_servers", value!([]), MCP)
            .only("mcp_context", value!([]), MCP)
            .only("conversation_id", Value::Null, MEMORY)
            .only("memory_config", value!({}), MEMORY)
            .only("rag_config", value!({}), "the node retrieves no documents; pass them in `messages`")
            .only(
                "streaming",
                false,
                "the node emits the complete answer; `LanguageModel::stream` streams in Rust",
            )
            .only("enable_monitoring", false, COSTS)
            .only("budget_limit", Value::Null, COSTS)
            .only("alert_threshold", 0.8, COSTS)
            .only_of("track_history", any_bool(), COSTS)
            .only("custom_pricing", Value::Null, COSTS)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        // The SDK accepts a cut. Its import writes no key for that, because 0.2.0 could not load it after a rollback.
        self.allow_cut |= setup.is_translated();

        node_config::validate(&self.server()?, false, setup)?;
        generation_config(setup.config.get("generation_config"))?;
        messages(setup.config.get("messages")).map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let models = LanguageModels::of(cx.services);
        let server = self.server()?;
        let allow_cut = self.allow_cut;
        Ok(Body::future(move |inputs, cx| {
            let models = models.clone();
            let choice = node_config::choice(&server, &inputs, [In::PROVIDER, In::MODEL]);
            async move { answer(&models, &choice, allow_cut, &inputs, &cx).await.map(Into::into) }
        }))
    }
}

async fn answer(
    models: &LanguageModels,
    choice: &ModelChoice,
    allow_cut: bool,
    inputs: &Inputs,
    cx: &Context,
) -> Result<Outputs> {
    let message = |role, index| {
        text(inputs, index).filter(|text| !text.is_empty()).map(|text| ChatMessage::new(role, text))
    };
    let mut conversation = Vec::from_iter(message(ChatRole::System, In::SYSTEM_PROMPT));
    conversation.extend(messages(inputs.get(In::MESSAGES))?);
    conversation.extend(message(ChatRole::User, In::PROMPT));
    let config = generation_config(inputs.get(In::GENERATION_CONFIG))?;
    let selected = models.select(choice, ModelTask::Generation)?;
    let result = models.chat_with(&selected, &conversation, &config).await?;
    if !allow_cut && !config.limits_tokens() && cx.is_unread(FINISH_REASON) {
        result.check_complete()?;
    }

    let content =
        Value::from(if config.requests_json() { result.json_text()? } else { result.text.as_str() });
    let prompt: Vec<_> = conversation.iter().map(|message| message.content.as_str()).collect();
    for warning in result.warnings(&prompt) {
        cx.warn(warning.code(), 1, || warning.clone());
    }
    let usage = value!({
        "prompt_tokens": (result.tokens_prompt),
        "completion_tokens": (result.tokens_generated),
        "total_tokens": (result.tokens_prompt.saturating_add(result.tokens_generated)),
    });
    let model = result.model.as_str();
    let response = value!({
        "content": (content.clone()),
        "reasoning": (result.reasoning),
        "role": "assistant",
        "model": model,
        "finish_reason": (result.finish_reason),
        "usage": (usage.clone()),
    });
    let provider = selected.backend.name();
    let latency_ms = result.latency.as_secs_f64() * 1e3;
    let metadata = value!({"provider": provider, "model": model, "latency_ms": latency_ms});
    Ok(Outputs::of([
        (Out::CONTENT, content),
        (Out::RESPONSE, response),
        (Out::USAGE, usage),
        (Out::METADATA, metadata),
        (Out::SUCCESS, true.into()),
    ]))
}

/// A message as a document writes it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct InputMessage {
    role: ChatRole,
    content: String,
}

/// Parses `messages`. A `response` of this node is a message too, so that a cycle can append it.
fn messages(input: Option<&Value>) -> Result<Vec<ChatMessage>> {
    let parse = |(index, item): (usize, &Value)| {
        let essential = item.as_map().cloned().map(|mut map| {
            map.retain(|key, _| !["reasoning", "model", "finish_reason", "usage"].contains(&key.as_str()));
            Value::from(map)
        });
        let InputMessage { role, content } =
            from_value(essential.as_ref().unwrap_or(item)).map_err(|error| {
                invalid_request(format!("message {index} is invalid: {}", error.message()))
                    .with_hint(
                        "write it as {role: user, content: TEXT}; images and tool calls are not supported",
                    )
                    .at("messages")
            })?;
        Ok(ChatMessage::new(role, content))
    };
    input.and_then(Value::as_list).unwrap_or_default().iter().enumerate().map(parse).collect()
}

fn generation_config(input: Option<&Value>) -> Result<GenerationConfig> {
    let settings = input.and_then(Value::as_map).cloned().unwrap_or_default();
    GenerationConfig::parse(settings).map_err(|error| error.at("generation_config"))
}
