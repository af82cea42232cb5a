//! The steps of a `trycatch` stage.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Map, Result, Text, Value,
    node::{Body, Context, Inputs, Outcome},
};

use super::{ControlNode, OpenedBlock, without_record};
use crate::{
    components::Fields,
    halt::{Halt, StageFailure},
    ports, record,
    stage::outputs,
};

pub(crate) const TRY_SETTINGS: &[&str] = &[
    "try_stages",
    "catch_stages",
    "finally_stages",
    "error_scope",
    "catch_error_types",
    "max_retries",
    "retry_delay_ms",
    "pass_data",
];

/// The maximum of `max_retries`.
pub(crate) const MAX_RETRIES: u32 = 100;
/// The maximum of `retry_delay_ms`: one hour.
const MAX_DELAY_MS: i64 = 3_600_000;

pub(super) fn open(node: &ControlNode, settings: &Map, inputs: &Inputs) -> Result<OpenedBlock> {
    let fields = Fields::new(settings);
    let types = fields.or::<Vec<Text>>("catch_error_types", Vec::new())?;
    let state = record([
        ("scope", fields.or::<Text>("error_scope", "propagate".into())?.into()),
        ("types", types.into_iter().map(Value::from).collect()),
        ("max_retries", fields.within("max_retries", 0, 0..=i64::from(MAX_RETRIES))?.into()),
        ("delay_ms", fields.within("retry_delay_ms", 1000, 0..=MAX_DELAY_MS)?.into()),
        ("retries", node.input(ports::RETRY, inputs).cloned().unwrap_or(Value::Int(0))),
        ("data", fields.optional::<Value>("pass_data")?.into()),
    ]);
    Ok(OpenedBlock { state, data: Value::Null, timeout_ms: None })
}

/// Returns the body of the step `catch`. Only a `trycatch` with retries has to wait.
pub(super) fn catch_body(node: ControlNode) -> Body {
    if !node.settings.contains_key("retries") {
        return Body::inline(move |inputs, _| catch(&node, &inputs));
    }
    let node = Arc::new(node);
    Body::future(move |inputs, _| {
        let node = Arc::clone(&node);
        async move {
            let number = |field| node.state(field, &inputs).as_u64().unwrap_or_default();
            let retries = number("retries");
            let max_retries = number("max_retries");
            let delay_ms = number("delay_ms");
            if retries >= max_retries || !node.runtime.layout.halt(&inputs).is_some_and(Halt::is_error) {
                return catch(&node, &inputs);
            }
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            Ok(outputs([Value::Null, Value::Null, Value::Null, (retries + 1).into()]))
        }
    })
}

/// Outputs the record that the catch and finally stages read, and lets the catch stages run if they handle the error.
fn catch(node: &ControlNode, inputs: &Inputs) -> Result<Outcome> {
    let failure = match node.halt(inputs)? {
        Some(Halt::Error(failure)) => Some(failure),
        _ => None,
    };
    let failure = failure.as_ref();
    let output = record([
        ("error", failure.map(|failure| failure.message.clone()).into()),
        ("error_type", failure.map(|failure| failure.error_type.clone()).into()),
        ("error_occurred", failure.is_some().into()),
    ]);
    let is_handled = failure.is_some_and(|failure| is_listed(node, failure, inputs));
    let control = if is_handled { Value::Null } else { Halt::Bypass.to_control()? };
    Ok(outputs([output.into(), control, node.runtime.layout.halt(inputs).cloned().into()]))
}

fn is_listed(node: &ControlNode, failure: &StageFailure, inputs: &Inputs) -> bool {
    let types = node.state("types", inputs);
    let types = types.as_list().unwrap_or_default();
    types.is_empty() || types.iter().any(|name| name.as_str() == Some(failure.error_type.as_str()))
}

/// Lets the finally stages run after any end of the try and catch stages.
pub(super) fn finally(node: &ControlNode, inputs: &Inputs, _: &Context) -> Result<Outcome> {
    let control = node.not_entered(inputs).map(|_| Halt::Bypass.to_control()).transpose()?;
    Ok(outputs([Value::Null, control.into()]))
}

pub(super) fn close(node: &ControlNode, inputs: &Inputs, _: &Context) -> Result<Outcome> {
    if let Some(control) = node.not_entered(inputs) {
        return Ok(without_record(control));
    }
    let caught = Halt::parse(node.input(ports::CAUGHT, inputs))?.filter(|halt| *halt != Halt::Bypass);
    // As in Python, a halt of the finally stages replaces one of the catch stages, which replaces the original error.
    if let Some(halt) = node.halt(inputs)?.or(caught) {
        return Ok(without_record(node.runtime.pass_on(halt)?));
    }
    let scope = node.state("scope", inputs);
    let failure = match Halt::parse(node.input(ports::TRIED, inputs))? {
        None => None,
        Some(Halt::Error(failure))
            if scope.as_str() != Some("propagate") && is_listed(node, &failure, inputs) =>
        {
            Some(failure)
        }
        Some(halt) => return Ok(without_record(node.runtime.pass_on(halt)?)),
    };
    let failure = failure.as_ref();
    let output = record([
        ("status", if failure.is_some() { "caught" } else { "success" }.into()),
        ("error_occurred", failure.is_some().into()),
        ("error_message", failure.map(|failure| failure.message.clone()).into()),
        ("error_type", failure.map(|failure| failure.error_type.clone()).into()),
        ("recovered", (failure.is_some() && scope.as_str() == Some("continue")).into()),
        ("try_result", Value::Null),
        ("catch_result", Value::Null),
        ("data", node.state("data", inputs)),
    ]);
    Ok(outputs([output.into(), Value::Null]))
}
