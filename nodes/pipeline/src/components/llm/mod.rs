//! The components that ask a language model: each builds a prompt, and makes its record from the answer.

mod answer;
pub(super) mod generator;
pub(super) mod prose;
pub(super) mod review;

use std::sync::Arc;

use kailash_core::{
    Map, Result, Services, Text, Value, from_value,
    node::{Context, Effect},
};
use kailash_nodes_ai::llm::{
    GenerationConfig, GenerationRequest, GenerationResult, LanguageModels, ModelChoice,
};

use super::Fields;
use crate::component::{Component, ComponentCall, ComponentType, ComponentWork, PipelineDialect, StageSetup};

/// The settings that a stage may have in `config` or in `llm_settings`.
const SAMPLING: [&str; 4] = ["max_tokens", "temperature", "top_p", "stop_sequences"];
/// Like [`SAMPLING`], but FlowMason lacks them.
const SERVER_SETTINGS: [&str; 3] = ["num_ctx", "think", "keep_alive"];

type RecordBuilder = Box<dyn FnOnce(GenerationResult) -> Result<Value> + Send>;
type QuestionBuilder = Box<dyn Fn(&ComponentCall) -> Result<ModelQuestion> + Send + Sync>;

/// What one execution of a stage asks.
struct ModelQuestion {
    request: GenerationRequest,
    record: RecordBuilder,
}

impl ModelQuestion {
    /// Creates a question with the component's default `temperature` and `max_tokens`.
    fn new(
        system_prompt: &str,
        prompt: String,
        (temperature, max_tokens): (f64, u32),
        record: impl FnOnce(GenerationResult) -> Result<Value> + Send + 'static,
    ) -> Self {
        let mut request = GenerationRequest::new(prompt);
        request.system_prompt = (!system_prompt.is_empty()).then(|| system_prompt.to_owned());
        request.config.temperature = temperature;
        request.config.max_tokens = max_tokens;
        Self { request, record: Box::new(record) }
    }
}

/// Describes a Studio component that asks a model.
const fn model_component(
    names: &'static [&'static str],
    settings: &'static [&'static str],
    timeout_s: u64,
    prepare: fn(&StageSetup<'_>) -> Result<Arc<dyn Component>>,
) -> ComponentType {
    ComponentType {
        names,
        dialect: PipelineDialect::Studio,
        settings,
        timeout_ms: Some(timeout_s * 1000),
        counterpart: Some("LLMAgent"),
        prepare,
    }
}

struct ModelStage {
    question: QuestionBuilder,
    choice: ModelChoice,
    llm_settings: Map,
}

/// Creates the component that asks `question`.
fn asking(
    setup: &StageSetup<'_>,
    question: impl Fn(&ComponentCall) -> Result<ModelQuestion> + Send + Sync + 'static,
) -> Result<Arc<dyn Component>> {
    let fields = Fields::new(setup.llm_settings);
    let text = |name: &str| fields.filled(name).map(|text| text.map(|text| text.to_string()));
    let mut choice = ModelChoice::default();
    choice.provider = text("provider")?;
    choice.model = text("model")?;
    choice.gguf = from_value(&Value::from(setup.llm_settings.clone()))?;
    choice.gguf.validate()?;
    override_sampling(&mut GenerationConfig::default(), setup.llm_settings)?;
    Ok(Arc::new(ModelStage {
        question: Box::new(question),
        choice,
        llm_settings: setup.llm_settings.clone(),
    }))
}

/// Applies those of [`SAMPLING`] and [`SERVER_SETTINGS`] that `settings` has.
fn override_sampling(config: &mut GenerationConfig, settings: &Map) -> Result<()> {
    let [max_tokens, temperature, top_p, stop_sequences] = SAMPLING;
    let fields = Fields::new(settings);
    if let Some(count) = fields.optional_within(max_tokens, 1..=128_000)? {
        config.max_tokens = u32::try_from(count).unwrap_or(u32::MAX);
    }
    for (name, target, max) in [(temperature, &mut config.temperature, 2.0), (top_p, &mut config.top_p, 1.0)]
    {
        if let Some(number) = fields.optional::<f64>(name)? {
            *target = fields.within(name, number, 0.0..=max)?;
        }
    }
    if let Some(sequences) = fields.optional::<Vec<Value>>(stop_sequences)? {
        // A stop sequence is often white space, so it is not trimmed.
        let sequences = sequences.iter().filter_map(Value::as_str).filter(|sequence| !sequence.is_empty());
        config.stop_sequences = sequences.map(str::to_owned).collect();
    }
    for name in SERVER_SETTINGS {
        if let Some(value) = fields.optional::<Value>(name)? {
            config.set(name, &value)?;
        }
    }
    Ok(())
}

impl Component for ModelStage {
    fn effect(&self) -> Effect {
        Effect::Idempotent
    }

    fn work(self: Arc<Self>, services: &Services) -> Result<ComponentWork> {
        let models = LanguageModels::of(services);
        Ok(ComponentWork::Future(Box::new(move |call, cx| {
            let stage = Arc::clone(&self);
            let models = models.clone();
            Box::pin(async move { stage.ask(&models, &call, &cx).await })
        })))
    }
}

impl ModelStage {
    async fn ask(&self, models: &LanguageModels, call: &ComponentCall, cx: &Context) -> Result<Value> {
        let ModelQuestion { mut request, record } = (self.question)(call)?;
        override_sampling(&mut request.config, &self.llm_settings)?;
        override_sampling(&mut request.config, &call.settings)?;
        // Pipelines from the Studio name cloud providers, which a device replaces with its own model.
        let choice = if self.choice.provider.is_some() && models.backend(&self.choice).is_err() {
            tracing::warn!(
                target: "kailash_nodes::pipeline::components::llm",
                provider = ?self.choice.provider,
                "the provider of a stage is not configured; using the default"
            );
            ModelChoice::default()
        } else {
            self.choice.clone()
        };
        let answer = models.generate(&choice, &request).await?;
        let warnings =
            answer.warnings(&[request.system_prompt.as_deref().unwrap_or_default(), request.prompt.as_str()]);
        let record = record(answer)?;
        for warning in warnings {
            cx.warn(warning.code(), 1, || warning.clone());
        }
        Ok(record)
    }
}

/// The text of the user's message: sections under headings.
#[derive(Default)]
struct PromptSections(Vec<String>);

impl PromptSections {
    fn text(mut self, heading: &str, text: &str) -> Self {
        self.0.push(format!("## {heading}\n{text}"));
        self
    }

    /// Adds the setting `name`, unless it is absent or empty.
    fn setting(self, heading: &str, fields: Fields<'_>, name: &str) -> Result<Self> {
        Ok(match fields.filled(name)? {
            Some(text) => self.text(heading, &text),
            None => self,
        })
    }

    /// Adds a list, unless it is empty.
    fn list(self, heading: &str, items: &[Text]) -> Self {
        if items.is_empty() { self } else { self.text(heading, &format!("- {}", items.join("\n- "))) }
    }

    /// Adds the setting `max_length`, if it is present.
    fn word_limit(self, fields: Fields<'_>) -> Result<Self> {
        Ok(match fields.optional_within("max_length", 10..=10_000)? {
            Some(words) => self.text("Length", &format!("At most {words} words.")),
            None => self,
        })
    }

    fn finish(self) -> String {
        self.0.join("\n\n")
    }
}
