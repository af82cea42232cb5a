//! The Studio component `json_transform`: a JMESPath query, a mapping of paths, or flattening.

use std::sync::Arc;

use kailash_core::{Error, Map, Result, Text, Value, node::Context, value};

use super::{Fields, compute, embedded_json::extract_json, inline, invalid_setting, query::JmesQuery};
use crate::{
    component::{Component, ComponentType, PipelineDialect, StageSetup},
    condition::WorkBudget,
    template::python,
};

const QUERY: &str = "jmespath_expression";

pub(super) const TYPE: ComponentType = ComponentType {
    names: &["json_transform"],
    dialect: PipelineDialect::Studio,
    settings: &["data", "mapping", QUERY, "defaults", "flatten", "exclude_fields", "parse_json_strings"],
    timeout_ms: None,
    counterpart: None,
    prepare,
};

fn prepare(setup: &StageSetup<'_>) -> Result<Arc<dyn Component>> {
    // An invalid query fails only its stage, which a pipeline may skip or catch.
    let source = Fields::new(setup.literal).filled(QUERY).ok().flatten();
    let query = source.and_then(|source| JmesQuery::parse(&source).ok());
    if setup.written.contains_key(QUERY) || setup.written.contains_key("flatten") {
        return compute(move |call, cx| transform(Fields::new(&call.settings), query.as_ref(), cx));
    }
    inline(|call, cx| transform(Fields::new(&call.settings), None, cx))
}

fn transform(fields: Fields<'_>, prepared: Option<&JmesQuery>, cx: &Context) -> Result<Value> {
    let mut data: Value = fields.required("data")?;
    let mapping: Vec<(Text, Text)> = fields.optional("mapping")?.unwrap_or_default();
    let defaults = fields.dict("defaults")?.unwrap_or_default();
    let excluded: Vec<Text> = fields.optional("exclude_fields")?.unwrap_or_default();
    let flattens = fields.or("flatten", false)?;
    if fields.or("parse_json_strings", true)?
        && let Some(text) = data.as_str()
        && let Some(parsed) = parse_data(text, !mapping.is_empty(), cx)?
    {
        data = parsed;
    }
    let mut missing = Vec::new();
    let (result, count) = if let Some(query) = prepared {
        (query.search(&data)?, 1)
    } else if let Some(source) = fields.filled(QUERY)? {
        (JmesQuery::parse(&source)?.search(&data)?, 1)
    } else if !mapping.is_empty() {
        let mut result = Map::with_capacity(mapping.len());
        for (name, path) in &mapping {
            let mut value = find_path(&data, path)?;
            if let Some(default) = defaults.get(name).filter(|_| value.is_null()) {
                value = default.clone();
                missing.push(Value::from(name.clone()));
            }
            result.insert(name, value);
        }
        for name in &excluded {
            result.remove(name);
        }
        (result.into(), mapping.len())
    } else if flattens {
        let mut flat = Map::new();
        flatten(
            &data,
            if data.as_map().is_some() { "" } else { "value" },
            &mut flat,
            &mut WorkBudget::default(),
        )?;
        let count = flat.len();
        (flat.into(), count)
    } else {
        (data, 0)
    };
    Ok(value!({"result": result, "fields_mapped": count, "fields_missing": missing}))
}

/// Returns the value at a path such as `people[0].name`, or null.
///
/// # Errors
/// Code `pipeline.setting` if a negative index lies before the start of its list, as in FlowMason.
pub(super) fn find_path(root: &Value, path: &str) -> Result<Value> {
    let mut value = root;
    for part in path.replace('[', ".[").split('.').filter(|part| !part.is_empty()) {
        let index = part.strip_prefix('[').and_then(|part| part.strip_suffix(']'));
        let next = match (index.map(|index| index.trim().parse::<i64>()), value) {
            (None, _) => value.get(part),
            (Some(Ok(index)), Value::List(items)) => match python::position(items.len(), index) {
                None if index < 0 => {
                    let reason = format!("has the index {index}, but the list has {} items", items.len());
                    return Err(invalid_setting(path, &reason));
                }
                position => position.map(|position| &items[position]),
            },
            (Some(_), _) => None,
        };
        let Some(next) = next else { return Ok(Value::Null) };
        value = next;
    }
    Ok(value.clone())
}

/// Adds the leaves of `value` to `flat` under keys such as `a.b[0]`. A list inside a list is a leaf.
fn flatten(value: &Value, key: &str, flat: &mut Map, budget: &mut WorkBudget) -> Result<()> {
    // Each key repeats the keys above it.
    budget.reserve_text(key.len())?;
    let Some(map) = value.as_map() else {
        flat.insert(key, value.clone());
        return Ok(());
    };
    for (name, value) in map {
        let key = if key.is_empty() { name.to_string() } else { format!("{key}.{name}") };
        match value.as_list() {
            Some(items) => {
                for (index, item) in items.iter().enumerate() {
                    flatten(item, &format!("{key}[{index}]"), flat, budget)?;
                }
            }
            None => flatten(value, &key, flat, budget)?,
        }
    }
    Ok(())
}

/// Returns the JSON in `text`. As in FlowMason, a text without valid JSON stays a text, unless its JSON is cut off.
fn parse_data(text: &str, needs_json: bool, cx: &Context) -> Result<Option<Value>> {
    const CODE: &str = "pipeline.json";
    let error = |reason: &str| {
        Error::invalid(CODE, format!("the text in `data` has {reason}")).with_hint(
            "check the prompt and `max_tokens` if it is the answer of a model, or set `parse_json_strings: false`",
        )
    };
    match extract_json(text) {
        Err(fault) if fault.is_eof() => return Err(error("JSON that is cut off")),
        Err(fault) => cx.warn(CODE, 1, || error(&format!("invalid JSON: {fault}"))),
        Ok(None) if needs_json => cx.warn(CODE, 1, || error("no JSON, so `mapping` finds no field")),
        Ok(parsed) => return Ok(parsed),
    }
    Ok(None)
}
