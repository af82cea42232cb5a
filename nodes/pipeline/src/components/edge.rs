//! The components of the edge dialect, except for `generator`. They read `inputs`, and their settings are fixed.

use std::sync::Arc;

use kailash_core::{Error, MAX_DEPTH, Map, Result, Text, Value, value};

use super::{
    Fields,
    basic::write_log,
    compute, inline, invalid_setting,
    schema::{self, DataSchema},
};
use crate::{
    component::{Component, ComponentCall, ComponentType, PipelineDialect, StageSetup},
    condition::{Condition, WorkBudget},
    template::{EdgeTemplate, find_dotted},
};

pub(super) const JSON_TRANSFORM: ComponentType = edge(&["json_transform"], &["mapping"], json_transform);
pub(super) const FILTER: ComponentType = edge(&["filter"], &["condition"], filter);
pub(super) const LOGGER: ComponentType = edge(&["logger"], &["message", "level"], logger);
pub(super) const VARIABLE_SET: ComponentType = edge(&["variable_set"], &["variables"], variable_set);
pub(super) const SCHEMA_VALIDATE: ComponentType = edge(&["schema_validate"], &["schema"], schema_validate);

const fn edge(
    names: &'static [&'static str],
    settings: &'static [&'static str],
    prepare: fn(&StageSetup<'_>) -> Result<Arc<dyn Component>>,
) -> ComponentType {
    ComponentType {
        names,
        dialect: PipelineDialect::Edge,
        settings,
        timeout_ms: None,
        counterpart: None,
        prepare,
    }
}

/// Parses the template in the setting `name`, which is not trimmed. An absent setting is empty.
pub(super) fn template(settings: &Map, name: &str) -> Result<EdgeTemplate> {
    match settings.get(name) {
        None | Some(Value::Null) => EdgeTemplate::parse(""),
        Some(Value::Str(text)) => EdgeTemplate::parse(text),
        Some(other) => Err(invalid_setting(name, &format!("must be a text, not this {}", other.kind()))),
    }
}

/// Returns the input `name`, or else the map of all inputs.
fn input_or_all(call: &ComponentCall, name: &str) -> Value {
    call.inputs.get(name).cloned().unwrap_or_else(|| call.inputs.clone().into())
}

fn json_transform(setup: &StageSetup<'_>) -> Result<Arc<dyn Component>> {
    let mapping: Vec<(Text, Text)> = Fields::new(setup.literal).or("mapping", Vec::new())?;
    if mapping.iter().any(|(target, _)| target.split('.').count() > MAX_DEPTH) {
        return Err(invalid_setting(
            "mapping",
            &format!("has a target of more than {MAX_DEPTH} parts (a fixed limit)"),
        ));
    }
    inline(move |call, _| {
        let source = input_or_all(call, "source");
        let mut result = Map::new();
        for (target, path) in &mapping {
            if !insert_dotted(&mut result, target, find_dotted(&source, path)) {
                return Err(invalid_setting(
                    "mapping",
                    &format!("puts `{target}` inside a value that is no map"),
                ));
            }
        }
        Ok(result.into())
    })
}

/// Sets the value at `path`, and creates the maps above it. Returns false if one of them is another kind of value.
fn insert_dotted(map: &mut Map, path: &str, value: Value) -> bool {
    let Some((name, rest)) = path.split_once('.') else {
        map.insert(path, value);
        return true;
    };
    if !map.contains_key(name) {
        map.insert(name, Map::new());
    }
    match map.get_mut(name) {
        Some(Value::Map(inner)) => insert_dotted(Arc::make_mut(inner), rest, value),
        _ => false,
    }
}

fn filter(setup: &StageSetup<'_>) -> Result<Arc<dyn Component>> {
    let items =
        |call: &ComponentCall| call.inputs.get("items").cloned().unwrap_or_else(|| Value::list(Vec::new()));
    let Some(source) = Fields::new(setup.literal).filled("condition")? else {
        return inline(move |call, _| Ok(items(call)));
    };
    let condition = Condition::parse_edge(&source)?;
    compute(move |call, _| {
        let items = match items(call) {
            Value::List(items) => items,
            Value::Map(map) => Arc::new(map.keys().cloned().map(Value::from).collect()),
            Value::Str(text) => Arc::new(text.chars().map(|c| Value::from(c.to_string())).collect()),
            other => {
                let message = format!("the input `items` must be a list, not {}", other.kind());
                return Err(
                    Error::invalid("pipeline.setting", message).with_hint("check its path in `inputs`")
                );
            }
        };
        let verdicts = condition.test_each(&items, &call.inputs)?;
        Ok(items
            .iter()
            .zip(verdicts)
            .filter(|(_, verdict)| *verdict == Some(true))
            .map(|(item, _)| item.clone())
            .collect())
    })
}

fn logger(setup: &StageSetup<'_>) -> Result<Arc<dyn Component>> {
    let message = template(setup.literal, "message")?;
    let level = Fields::new(setup.literal).or("level", Text::from("info"))?;
    inline(move |call, cx| {
        let message = message.render(&call.inputs.clone().into())?;
        write_log(&level, &call.secrets.mask_text(&message), None, cx);
        Ok(value!({"logged": message}))
    })
}

fn variable_set(setup: &StageSetup<'_>) -> Result<Arc<dyn Component>> {
    let variables = Fields::new(setup.literal).or("variables", Map::new())?;
    let texts = variables.iter().filter_map(|(name, value)| Some((name, value.as_str()?)));
    let templates: Vec<_> =
        texts.map(|(name, text)| Ok((name.clone(), EdgeTemplate::parse(text)?))).collect::<Result<_>>()?;
    inline(move |call, _| {
        let inputs = Value::from(call.inputs.clone());
        let mut result = variables.clone();
        let mut budget = WorkBudget::default();
        for (name, template) in &templates {
            let text = template.render(&inputs)?;
            budget.reserve_text(text.len())?;
            result.insert(name, text);
        }
        Ok(result.into())
    })
}

fn schema_validate(setup: &StageSetup<'_>) -> Result<Arc<dyn Component>> {
    let schema =
        DataSchema::checked(setup.literal.get("schema").cloned().unwrap_or_else(|| Map::new().into()))?;
    compute(move |call, cx| {
        let data = input_or_all(call, "data");
        Ok(match schema::best_match(&schema.violations(&data, &|| cx.check())?) {
            None => value!({"valid": true, "data": data}),
            Some(violation) => value!({"valid": false, "error": (violation.report()?)}),
        })
    })
}
