//! Translates a pipeline to a native workflow document.

mod blocks;
mod compiler;
mod definition;
mod dialect;
mod graph;
mod inheritance;
mod structure;
mod surroundings;

use std::collections::HashSet;

use kailash_core::{
    Error, Value,
    validate::Issues,
    workflow::{Document, InputDraft, InputType, OutputDraft},
};

use self::{compiler::Compiler, definition::Definition, inheritance::PipelineLoader};
use crate::{END_NODE, INPUT, INPUTS, Includes, OUTPUT, PipelineSource, START_NODE};

/// Translates a FlowMason pipeline of either dialect to a document that contains everything it needs. `source` provides
/// the pipelines that it extends, calls or composes.
///
/// # Errors
/// The first reason why the pipeline cannot run, such as an unknown component, a cycle or an exceeded limit. Validating
/// the document reports the problems in the settings of components.
pub fn translate(pipeline: &Value, source: &dyn PipelineSource) -> Result<Document, Issues> {
    let mut loader = PipelineLoader::new(source);
    let mut definition = Definition::parse(&loader.inherit(pipeline)?, pipeline.get("extends").is_none())?;
    let sample_input = std::mem::take(&mut definition.sample_input);
    let mut document = Compiler::new(loader).compile(&definition)?;
    let mut input = InputDraft::new(INPUTS, InputType::Object, START_NODE, INPUT).with_default(sample_input);
    input.description = Some(definition.describe_inputs().into());
    document.name = definition.name;
    document.inputs = Some(vec![input]);
    document.outputs = Some(vec![OutputDraft::new(OUTPUT, format!("{END_NODE}.{OUTPUT}"))]);
    for (field, text) in [("description", definition.description), ("version", definition.version)] {
        if let Some(text) = text {
            document.extra.insert(field, text);
        }
    }
    graph::check_depth(&document)?;
    Ok(document)
}

/// Returns the pipelines of `source` that `pipeline` extends, calls or composes, directly or through others. With them
/// as its source, [`translate`] gives the same result. A subpipeline that `source` lacks is left out.
///
/// # Errors
/// A pipeline is malformed, a parent or a composed pipeline is missing, or there are too many.
pub fn includes(pipeline: &Value, source: &dyn PipelineSource) -> Result<Includes, Issues> {
    let mut loader = PipelineLoader::new(source);
    let mut pending = vec![pipeline.clone()];
    let mut visited = HashSet::new();
    while let Some(pipeline) = pending.pop() {
        for (target, is_required) in definition::called_pipelines(&loader.inherit(&pipeline)?)? {
            match loader.find(&target)? {
                Some(found) if visited.insert(target.to_string()) => pending.push(found),
                None if is_required => return Err(target.missing().into()),
                _ => {}
            }
        }
    }
    Ok(loader.into_includes())
}

/// Prefixes the message of `error` with the stage or pipeline in which it occurred, and removes its location.
fn within(subject: &str, name: &str, error: &Error) -> Error {
    let message = format!("{subject} `{name}`: {}", error.message());
    let wrapped = Error::new(error.kind(), error.code().to_owned(), message).with_retry(error.retry());
    error.hint().into_iter().fold(wrapped, Error::with_hint)
}

fn invalid(message: impl Into<String>) -> Error {
    Error::invalid("pipeline.invalid", message)
}
