//! FlowMason pipelines: their translation to workflows, and the node types that they are translated to.
//!
//! ```text
//! pipeline ──inherit──> definition ──structure──> waves and blocks ──compile──> Document
//!
//! leaf stage, conditional, router, return    one PipelineStage node
//! foreach                                    a ForEach between two PipelineControl nodes
//! trycatch                                   its stages in a chain; retries are a cycle
//! subpipeline, composition                   the stages of the other pipeline, as `STAGE/INNER`
//! ```
//! Every node also has the output `control`. It is null, or a *halt* that makes the following stages skip their work:
//! a `return`, an error that an enclosing stage handles, or a block that was not entered.

mod branches;
mod component;
mod components;
mod condition;
mod control;
mod deadline;
mod environment;
mod halt;
mod lookup;
mod loop_node;
mod ports;
mod secrets;
mod source;
mod stage;
mod stage_runtime;
mod template;
mod translate;

use kailash_core::{
    Error, ErrorKind, Map, Registry, Result, Retry, ServicesBuilder, Text, Value, Workflow,
    format::{self, Syntax},
    validate::Issues,
    workflow::{Document, Params},
};

pub use self::{
    environment::Environment,
    source::{FolderSource, Includes, PipelineSource},
    translate::{includes, translate},
};

/// The first and the last node of a translated pipeline.
const START_NODE: &str = "pipeline:start";
const END_NODE: &str = "pipeline:end";

/// The input of a node that receives the inputs of its pipeline.
const INPUT: &str = "input";

/// The name of the only input that a translated pipeline declares: the map of the pipeline's inputs.
pub const INPUTS: &str = "pipeline_inputs";
/// The name of the only output that a translated pipeline declares.
pub const OUTPUT: &str = "output";

/// Returns whether `document` is a FlowMason pipeline of either dialect, and not a workflow document.
#[must_use]
pub fn is_pipeline(document: &Value) -> bool {
    let has = |field| document.get(field).is_some();
    !has("nodes") && (has("stages") || has("extends") || has("compositions"))
}

/// Reads a workflow document as [`format::read`] does, or translates the text if it is a pipeline.
///
/// ```
/// use kailash_core::format::Syntax;
/// use kailash_nodes_pipeline::{self as pipeline, Includes};
///
/// let text = r#"{"name": "hello", "stages": [
///     {"id": "greet", "component_type": "logger", "config": {"message": "hello {{input.name}}"}}]}"#;
/// let document = pipeline::read(text, Syntax::Json, &Includes::new())?;
/// assert!(document.nodes.iter().any(|node| node.id == "greet"));
/// # Ok::<(), kailash_core::Error>(())
/// ```
///
/// # Errors
/// Those of [`format::read`] or [`translate`].
pub fn read(text: &str, syntax: Syntax, source: &dyn PipelineSource) -> Result<Document, Issues> {
    // A pipeline has no `nodes`, so it never reads as a workflow, and a workflow is parsed only once.
    format::read(text, syntax).or_else(|issues| {
        let json = (text.len() <= format::MAX_TEXT).then(|| Value::from_json(text).ok()).flatten();
        json.filter(is_pipeline).map_or(Err(issues), |pipeline| translate(&pipeline, source))
    })
}

/// Returns whether `workflow` is a translated pipeline.
#[must_use]
pub fn is_translated(workflow: &Workflow) -> bool {
    workflow.output(OUTPUT).is_some_and(|output| workflow.nodes()[output.node].id == END_NODE)
        && workflow.input(INPUTS).is_some()
}

/// Converts `inputs` to run parameters. A translated pipeline reads them as `{{input.NAME}}` or `$inputs.NAME`, and
/// gets them even if there are none: its `sample_input` applies only to a run without parameters.
/// For any other workflow this is [`Workflow::params`].
#[must_use]
pub fn params(workflow: &Workflow, inputs: Map) -> Params {
    if !is_translated(workflow) {
        return workflow.params(inputs);
    }
    // Callers that follow the workflow's input schema have wrapped the inputs already.
    let wrapped = inputs.get(INPUTS).and_then(Value::as_map).filter(|_| inputs.len() == 1).cloned();
    Params::new().at(INPUTS, wrapped.unwrap_or(inputs))
}

/// Returns the names that the templates of a translated pipeline read as `{{env.NAME}}`.
#[must_use]
pub fn environment_names(workflow: &Workflow) -> Vec<Text> {
    let start = workflow.document().nodes.iter().find(|node| node.id == START_NODE);
    let names = start.and_then(|start| start.config.get("settings")?.get("env")?.as_list());
    names.unwrap_or_default().iter().filter_map(Value::as_str).map(Text::from).collect()
}

/// Registers the node types of pipelines.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<stage::PipelineStage>()?;
    registry.register::<control::PipelineControl>()?;
    registry.register::<loop_node::PipelineLoop>()
}

/// Adds the services that the node types of this family need. Starts nothing.
///
/// # Errors
/// Fails if `services` already has one of them.
pub fn add_services(services: ServicesBuilder) -> Result<ServicesBuilder> {
    services.with(Environment::default())
}

/// Creates a map from pairs.
fn record<const N: usize>(entries: [(&str, Value); N]) -> Map {
    entries.into_iter().map(|(name, value)| (Text::from(name), value)).collect()
}

/// Creates the error for an exceeded limit. No `trycatch` catches it.
fn limit_error(message: String) -> Error {
    Error::new(ErrorKind::Limit, "pipeline.limit", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("simplify or split the pipeline")
}
