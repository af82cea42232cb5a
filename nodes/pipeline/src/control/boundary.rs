//! The first and the last step of a pipeline, which check its schemas.

use kailash_core::{
    Error, Map, Result, Value,
    node::{Context, Inputs, Outcome},
    validate::Issue,
};

use super::ControlNode;
use crate::{END_NODE, components::JsonSchemaCheck, halt::Halt, stage::outputs};

/// A schema of a pipeline, and the consequence of a mismatch.
pub(super) struct SchemaCheck {
    schema: JsonSchemaCheck,
    /// Whether a mismatch is an error. FlowMason never checks the schemas, so existing pipelines may violate them.
    is_strict: bool,
}

impl SchemaCheck {
    /// Compiles the schema in `settings`, if there is one. An invalid one is an error only if it is strict.
    pub(super) fn new(settings: &Map, issues: &mut Vec<Issue>) -> Result<Option<Self>> {
        let is_strict = settings.get("strict").is_some_and(Value::is_truthy_in_python);
        match settings.get("schema").map(JsonSchemaCheck::compile).transpose() {
            Ok(schema) => Ok(schema.map(|schema| Self { schema, is_strict })),
            Err(error) if is_strict => Err(error.at("settings.schema")),
            Err(error) => {
                issues.push(Issue::warning(
                    "pipeline.ignored",
                    format!("a schema is ignored: {}", error.message()),
                ));
                Ok(None)
            }
        }
    }

    /// Checks that one of `candidates` matches. `side` is `input` or `output`.
    fn check<'v>(
        &self,
        side: &str,
        candidates: impl IntoIterator<Item = &'v Value>,
        cx: &Context,
    ) -> Result<()> {
        let mut violation = None;
        for candidate in candidates {
            violation = match self.schema.first_violation(candidate, cx) {
                Ok(violation) => violation,
                Err(error) if self.is_strict => return Err(error.at(format!("{side}_schema"))),
                Err(error) => {
                    cx.check()?;
                    cx.warn("pipeline.schema", 1, || error.at(format!("{side}_schema")));
                    return Ok(());
                }
            };
            if violation.is_none() {
                break;
            }
        }
        let Some(violation) = violation else { return Ok(()) };
        if self.is_strict {
            let message = format!("the {side} does not match `{side}_schema`: {violation}");
            return Err(Error::invalid("pipeline.mismatch", message));
        }
        // The violation may quote the value, which does not belong in a log.
        cx.warn("pipeline.mismatch", 1, || {
            let message = format!("the {side} of a pipeline does not match `{side}_schema`");
            Error::invalid("pipeline.mismatch", message)
                .with_hint("`strict_schemas` makes this an error with details")
        });
        Ok(())
    }
}

/// Returns the warnings that the translation stored, because a document has no other way to carry them.
pub(super) fn translation_warnings(settings: &Map) -> impl Iterator<Item = Issue> {
    let warnings = settings.get("warnings").and_then(Value::as_list).unwrap_or_default();
    warnings.iter().filter_map(Value::as_str).map(|message| Issue::warning("pipeline.ignored", message))
}

pub(super) fn start(node: &ControlNode, inputs: &Inputs, cx: &Context) -> Result<Outcome> {
    let input = node.runtime.input(inputs);
    let control = match (node.runtime.layout.halt(inputs), &node.schema) {
        (Some(halt), _) => halt.clone(),
        (None, Some(schema)) => {
            let secrets = node.runtime.secrets(cx);
            let checked = schema.check("input", [&secrets.unseal(input.clone())?], cx);
            control_after(node, checked.map_err(|error| secrets.mask_error(error)))?
        }
        (None, None) => Value::Null,
    };
    Ok(outputs([input, control]))
}

pub(super) fn end(node: &ControlNode, inputs: &Inputs, cx: &Context) -> Result<Outcome> {
    let output = match node.halt(inputs)? {
        Some(Halt::Return { value }) => value,
        Some(halt) => return Ok(outputs([Value::Null, node.runtime.pass_on(halt)?])),
        // A pipeline without stages outputs its inputs.
        None => {
            node.runtime.upstream(&node.runtime.stage, inputs).unwrap_or_else(|| node.runtime.input(inputs))
        }
    };
    let secrets = node.runtime.secrets(cx);
    let plain = secrets.unseal(output.clone())?;
    let control = match &node.schema {
        // Schemas usually describe the `result` of the last stage, not its whole record.
        Some(schema) => control_after(
            node,
            schema
                .check("output", [&plain].into_iter().chain(plain.get("result")), cx)
                .map_err(|error| secrets.mask_error(error)),
        )?,
        None => Value::Null,
    };
    // The output of a subpipeline stays inside the run.
    let output = if node.runtime.node == END_NODE { secrets.mask(plain) } else { output };
    Ok(outputs([output, control]))
}

fn control_after(node: &ControlNode, checked: Result<()>) -> Result<Value> {
    checked.map_or_else(|error| node.runtime.catch(error), |()| Ok(Value::Null))
}
