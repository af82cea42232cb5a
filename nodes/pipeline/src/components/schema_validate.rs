//! The Studio component `schema_validate`. Invalid data is a result, not a failure.

use std::sync::Arc;

use kailash_core::{Map, Result, Value, node::Context, value};

use super::{
    Fields, compute,
    schema::{DataSchema, SchemaDraft},
};
use crate::{
    component::{Component, ComponentType, PipelineDialect, StageSetup},
    condition::{to_float, to_int},
    template::python,
};

const SCHEMA: &str = "json_schema";

pub(super) const TYPE: ComponentType = ComponentType {
    names: &["schema_validate"],
    dialect: PipelineDialect::Studio,
    settings: &["data", SCHEMA, "strict", "coerce_types", "collect_all_errors"],
    timeout_ms: None,
    counterpart: None,
    prepare,
};

fn prepare(setup: &StageSetup<'_>) -> Result<Arc<dyn Component>> {
    let literal = Fields::new(setup.literal).required(SCHEMA).ok();
    let prepared = literal.map(compile).transpose()?;
    compute(move |call, cx| {
        let fields = Fields::new(&call.settings);
        match &prepared {
            Some(schema) => validate(fields, schema, cx),
            None => validate(fields, &compile(fields.required(SCHEMA)?)?, cx),
        }
    })
}

/// FlowMason's Studio applies draft 7 regardless of `$schema`.
fn compile(schema: Map) -> Result<DataSchema> {
    DataSchema::new(schema.into(), SchemaDraft::Seven)
}

fn validate(fields: Fields<'_>, schema: &DataSchema, cx: &Context) -> Result<Value> {
    let mut data: Value = fields.required("data")?;
    let max_errors = if fields.or("collect_all_errors", true)? { usize::MAX } else { 1 };
    if fields.or("coerce_types", false)? {
        data = coerce(&data, schema.root())?;
    }
    let errors: Vec<_> = schema
        .violations(&data, &|| cx.check())?
        .iter()
        .take(max_errors)
        .map(|found| found.record())
        .collect();
    let count = errors.len();
    Ok(value!({"valid": (count == 0), "data": data, "errors": errors, "error_count": count}))
}

/// Converts `data` to the types of `schema` where Python can.
fn coerce(data: &Value, schema: &Value) -> Result<Value> {
    let part = |name: &str| schema.get(name).unwrap_or(&Value::Null);
    Ok(match (part("type").as_str(), data) {
        (Some("string"), _) => python::to_text(data)?.into(),
        (Some("integer"), _) => to_int(data).unwrap_or_else(|_| data.clone()),
        (Some("number"), _) => {
            to_float(data).ok().filter(|number| number.is_finite()).map_or_else(|| data.clone(), Value::Float)
        }
        (Some("boolean"), Value::Str(text)) => {
            matches!(text.to_lowercase().as_str(), "true" | "1" | "yes").into()
        }
        (Some("boolean"), _) => data.is_truthy_in_python().into(),
        (Some("object"), Value::Map(map)) => {
            let entries = map.iter().map(|(name, value)| {
                Ok((name.clone(), coerce(value, part("properties").get(name).unwrap_or(&Value::Null))?))
            });
            entries.collect::<Result<Map>>()?.into()
        }
        (Some("array"), Value::List(items)) => {
            items.iter().map(|item| coerce(item, part("items"))).collect::<Result<Value>>()?
        }
        _ => data.clone(),
    })
}
