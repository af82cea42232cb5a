//! Detects the dialect of a pipeline, which its file does not state.

use kailash_core::{Map, Value};

use super::definition::component_name;
use crate::{component::PipelineDialect, lookup::find_component};

/// Fields of a pipeline, of a stage and of a stage's config that only the Studio dialect has.
const PIPELINE_FIELDS: [&str; 2] = ["$schema", "compositions"];
const STAGE_FIELDS: [&str; 3] = ["component", "input_mapping", "llm_settings"];
const SETTINGS: [&str; 4] = ["data", "name", "json_schema", "jmespath_expression"];
/// The roots of Studio's templates.
const ROOTS: [&str; 4] = ["input.", "upstream.", "env.", "context."];

/// A pipeline is in the edge dialect if a stage has `inputs`, or if nothing in it needs the Studio dialect.
pub(super) fn detect(pipeline: &Map, stages: &[Value]) -> PipelineDialect {
    let has_inputs =
        |stage: &Value| stage.get("inputs").and_then(Value::as_map).is_some_and(|inputs| !inputs.is_empty());
    let needs_studio = PIPELINE_FIELDS.iter().any(|field| pipeline.contains_key(field))
        || stages.iter().any(is_studio_stage);
    if needs_studio && !stages.iter().any(has_inputs) {
        PipelineDialect::Studio
    } else {
        PipelineDialect::Edge
    }
}

fn is_studio_stage(stage: &Value) -> bool {
    let config = stage.get("config");
    STAGE_FIELDS.iter().any(|field| stage.get(field).is_some())
        || component_name(stage).is_some_and(|name| is_studio_only(&name))
        || config.is_some_and(|config| {
            SETTINGS.iter().any(|name| config.get(name).is_some()) || has_studio_template(config)
        })
}

fn is_studio_only(component: &str) -> bool {
    let exists = |dialect| find_component(component, dialect).is_ok();
    matches!(component, "foreach" | "trycatch" | "subpipeline")
        || (!exists(PipelineDialect::Edge) && exists(PipelineDialect::Studio))
}

fn has_studio_template(value: &Value) -> bool {
    match value {
        Value::Str(text) => {
            text.split("{{").skip(1).any(|rest| ROOTS.iter().any(|root| rest.trim_start().starts_with(root)))
        }
        Value::List(items) => items.iter().any(has_studio_template),
        Value::Map(entries) => entries.values().any(has_studio_template),
        _ => false,
    }
}
