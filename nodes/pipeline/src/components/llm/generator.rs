//! The component `generator` of both dialects, which sends the user's prompt as it is.

use std::sync::Arc;

use kailash_core::{Result, Text, Value, value};

use super::{ModelQuestion, asking, model_component};
use crate::{
    component::{Component, ComponentCall, ComponentType, PipelineDialect, StageSetup},
    components::{Fields, edge::template},
};

pub(crate) const STUDIO: ComponentType = model_component(
    &["generator"],
    &["prompt", "system_prompt", "max_tokens", "temperature", "stop_sequences", "output_format"],
    120,
    |setup| asking(setup, studio_question),
);

pub(crate) const EDGE: ComponentType = ComponentType {
    names: &["generator"],
    dialect: PipelineDialect::Edge,
    settings: &[
        "prompt",
        "system_prompt",
        "max_tokens",
        "temperature",
        "top_p",
        "num_ctx",
        "think",
        "keep_alive",
    ],
    timeout_ms: None,
    counterpart: Some("LLMAgent"),
    prepare: prepare_edge,
};

fn studio_question(call: &ComponentCall) -> Result<ModelQuestion> {
    let fields = Fields::new(&call.settings);
    let prompt: Text = fields.required("prompt")?;
    let system_prompt = fields.filled("system_prompt")?.unwrap_or_default();
    Ok(ModelQuestion::new(&system_prompt, prompt.to_string(), (0.7, 4096), |answer| {
        Ok(value!({
            "content": (answer.text),
            "tokens_used": (answer.tokens_prompt.saturating_add(answer.tokens_generated)),
            "finish_reason": (answer.finish_reason),
            "model": (answer.model),
        }))
    }))
}

fn prepare_edge(setup: &StageSetup<'_>) -> Result<Arc<dyn Component>> {
    let prompt = template(setup.literal, "prompt")?;
    let system_prompt = template(setup.literal, "system_prompt")?;
    asking(setup, move |call| {
        let inputs = Value::from(call.inputs.clone());
        Ok(ModelQuestion::new(
            &system_prompt.render(&inputs)?,
            prompt.render(&inputs)?,
            (0.7, 512),
            |answer| Ok(value!({"text": (answer.text), "tokens": (answer.tokens_generated)})),
        ))
    })
}
