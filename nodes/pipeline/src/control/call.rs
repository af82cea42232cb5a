//! The steps of a `subpipeline` stage and of a composition.

use kailash_core::{
    Error, Map, Result, Text, Value,
    node::{Context, Inputs, Outcome},
};

use super::{ControlNode, OpenedBlock, without_record};
use crate::{
    components::Fields,
    halt::{COMPONENT_ERROR, Halt, StageFailure},
    ports, record,
    stage::outputs,
};

pub(crate) const CALL_SETTINGS: &[&str] = &[
    "pipeline_id",
    "pipeline_version",
    "input_data",
    "timeout_ms",
    "inherit_context",
    "isolated",
    "on_error",
    "default_result",
];

pub(super) fn open(_: &ControlNode, settings: &Map, _: &Inputs) -> Result<OpenedBlock> {
    let fields = Fields::new(settings);
    let state = record([
        ("pipeline_id", fields.optional::<Text>("pipeline_id")?.into()),
        ("on_error", fields.or::<Text>("on_error", "propagate".into())?.into()),
        ("default_result", fields.optional::<Value>("default_result")?.into()),
    ]);
    let timeout_ms = fields.optional::<i64>("timeout_ms")?.and_then(|limit| u64::try_from(limit).ok());
    let data = match settings.contains_key("pipeline_id") {
        true => fields.dict("input_data")?,
        // A composition may pass null.
        false => fields.optional::<Map>("input_data")?,
    };
    let data = data.unwrap_or_default().into();
    Ok(OpenedBlock { state, data, timeout_ms: timeout_ms.filter(|limit| *limit > 0) })
}

/// Returns the failure of the other pipeline, and whether its time ran out.
fn failure(node: &ControlNode, inputs: &Inputs) -> Result<Option<(StageFailure, bool)>> {
    if let Some(name) = node.settings.get("missing").and_then(Value::as_str) {
        let error = Error::missing("pipeline.missing", format!("there is no pipeline `{name}`"));
        return Ok(Some((node.runtime.failure(&error), false)));
    }
    // A `trycatch` inside cannot lift the time limit.
    let passed = node.runtime.deadline(inputs).filter(|deadline| deadline.has_passed());
    let failure = match node.halt(inputs)? {
        Some(Halt::Error(failure)) => Some(failure),
        _ => passed.map(|deadline| node.runtime.failure(&deadline.error())),
    };
    // FlowMason reports every failure inside as one of the calling component.
    Ok(failure
        .map(|failure| (StageFailure { error_type: COMPONENT_ERROR.into(), ..failure }, passed.is_some())))
}

pub(super) fn close(node: &ControlNode, inputs: &Inputs, _: &Context) -> Result<Outcome> {
    if let Some(control) = node.not_entered(inputs) {
        return Ok(without_record(control));
    }
    let on_error = node.state("on_error", inputs);
    let (status, result, error) = match failure(node, inputs)? {
        None => ("completed", node.input(ports::RESULTS, inputs).cloned(), None),
        Some((failure, _)) if on_error.as_str() == Some("propagate") => {
            return Ok(without_record(node.runtime.pass_on(Halt::Error(failure))?));
        }
        Some((failure, timed_out)) => {
            let result = (on_error.as_str() == Some("default")).then(|| node.state("default_result", inputs));
            (if timed_out { "timeout" } else { "failed" }, result, Some(failure.describe()))
        }
    };
    let output = record([
        ("pipeline_id", node.state("pipeline_id", inputs)),
        ("run_id", Value::Null),
        ("status", status.into()),
        ("result", result.into()),
        ("execution_time_ms", Value::Null),
        ("error", error.into()),
    ]);
    Ok(outputs([output.into(), Value::Null]))
}

pub(super) fn close_composition(node: &ControlNode, inputs: &Inputs, _: &Context) -> Result<Outcome> {
    if let Some(control) = node.not_entered(inputs) {
        return Ok(without_record(control));
    }
    if let Some((failure, _)) = failure(node, inputs)? {
        return Ok(without_record(node.runtime.pass_on(Halt::Error(failure))?));
    }
    let result = node.input(ports::RESULTS, inputs).cloned().unwrap_or_default();
    let mapped = match node.settings.get("output_mapping").and_then(Value::as_map) {
        Some(mapping) => rename_fields(&result, mapping),
        None => Ok(result),
    };
    match mapped {
        Ok(output) => Ok(outputs([output, Value::Null])),
        Err(error) => node.runtime.catch(error).map(without_record),
    }
}

/// Applies `mapping`, whose keys are fields or dot paths of `result`, and whose values are their new names.
fn rename_fields(result: &Value, mapping: &Map) -> Result<Value> {
    let mut output = Map::new();
    for (field, name) in mapping {
        let nested = || field.split('.').try_fold(result, |value, key| value.get(key));
        let value = result.get(field).or_else(nested).ok_or_else(|| {
            Error::invalid(
                "pipeline.mapping",
                format!("the output of the composed pipeline has no `{field}`"),
            )
            .with_hint("`output_mapping` maps a field of that output to its new name")
        })?;
        output.insert(name.as_str().unwrap_or(field), value.clone());
    }
    Ok(output.into())
}
