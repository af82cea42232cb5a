//! Run parameters on a command line: `--param node.name=value`, `--param name=value` and `--params FILE`; and the
//! values of vars: `--var name=value` and `--vars FILE`.

use std::path::{Path, PathBuf};

use clap::builder::{OsStringValueParser, TypedValueParser};
use kailash_core::{
    Error, Map, Value, Workflow,
    format::{Syntax, keep_digits},
    path_text,
    validate::{Issue, Issues},
    workflow::{Document, InputType, Params, VarDraft},
};
use kailash_nodes::pipeline;

use crate::{
    client::remote::{HostClient, encode_segment},
    terminal::refusal::{
        Refusal,
        source::{SourceText, read_source},
    },
};

/// Values for inputs and for vars.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct ParamArgs {
    #[command(flatten)]
    inputs: InputArgs,
    #[command(flatten)]
    vars: VarArgs,
}

impl From<VarArgs> for ParamArgs {
    fn from(vars: VarArgs) -> Self {
        Self { inputs: InputArgs::default(), vars }
    }
}

/// Values for inputs. Precedence, highest first: `--param`, `--params`, the document's `parameters`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct InputArgs {
    /// Value for an input, as `name=value`; in a workflow without `inputs`, also `node.name=value`. Parsed as JSON, or
    /// else used as text
    #[arg(long, value_name = "[NODE.]NAME=VALUE", value_parser = text_with_paths())]
    param: Vec<String>,
    /// JSON or YAML file of input values: `{node: {name: value}}` or `{name: value}`
    #[arg(long, value_name = "FILE")]
    params: Option<PathBuf>,
}

/// Values for the vars of a document.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct VarArgs {
    /// Value for one of the document's `vars`; overrides --vars, the environment and the host's config
    #[arg(long, value_name = "NAME=VALUE", value_parser = text_with_paths())]
    var: Vec<String>,
    /// JSON or YAML file of values for the document's `vars`: `{name: value}`
    #[arg(long, value_name = "FILE")]
    vars: Option<PathBuf>,
}

/// Parses an argument that may hold a path which is not UTF-8.
pub(crate) fn text_with_paths() -> impl TypedValueParser<Value = String> {
    OsStringValueParser::new().map(|argument| match argument.into_string() {
        Ok(text) => text,
        Err(argument) => path_text::encode(&argument).into_owned(),
    })
}

/// Parameter arguments with the `--params` file read, but not yet resolved against a workflow.
pub(crate) struct LoadedParams<'a> {
    param: &'a [String],
    file: Option<SourceText>,
}

impl ParamArgs {
    /// Returns whether no values were given.
    pub(crate) fn is_empty(&self) -> bool {
        self.inputs.is_empty() && self.vars.var.is_empty() && self.vars.vars.is_none()
    }

    /// Fixes the vars of `document` that `--vars` and `--var` name.
    ///
    /// # Errors
    /// Fails for a malformed option or file, and for an unknown var. No error shows a value, which may be a secret.
    pub(crate) fn set_vars(&self, document: &mut Document) -> Result<(), Refusal> {
        for (name, value) in self.vars.values(&document.vars)? {
            document.set_var(&name, |_| value)?;
        }
        Ok(())
    }

    /// Returns the inputs for a workflow that cannot be built here.
    pub(crate) fn unchecked_inputs(&self) -> Result<Map, Refusal> {
        self.inputs.for_schema(&serde_json::Value::Null)
    }

    /// Reads the `--params` file.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub(crate) fn load_files(&self) -> Result<LoadedParams<'_>, Refusal> {
        let file = self.inputs.params.as_deref().map(read_source).transpose()?;
        Ok(LoadedParams { param: &self.inputs.param, file })
    }
}

impl VarArgs {
    /// Returns the values by name. A text is parsed as the first of the `declared` vars with its name demands.
    pub(crate) fn values<'v>(
        &self,
        declared: impl IntoIterator<Item = &'v VarDraft>,
    ) -> Result<Map, Refusal> {
        let declared: Vec<&VarDraft> = declared.into_iter().collect();
        let mut values = self.vars.as_deref().map(read_vars).transpose()?.unwrap_or_default();
        for assignment in &self.var {
            let (name, text) = assignment.split_once('=').ok_or_else(|| {
                let issue = Issue::error("var.form", "a `--var` is not of the form name=value");
                Refusal::from_issue(issue.hint("write it as `--var limit=80`"))
            })?;
            let var = declared.iter().find(|var| var.name == name);
            values.insert(name, var.map_or_else(|| text.into(), |var| var.parse(text)));
        }
        Ok(values)
    }
}

impl InputArgs {
    /// Returns whether no values were given.
    pub(crate) fn is_empty(&self) -> bool {
        self.param.is_empty() && self.params.is_none()
    }

    /// Returns the inputs of a pipeline or a function, in which no name addresses a node.
    pub(crate) fn flat(&self) -> Result<Map, Refusal> {
        read_variables(self.params.as_deref(), &self.param)
    }

    /// Returns the inputs of a request for the workflow `name` of a host.
    pub(crate) async fn for_host(
        &self,
        client: &HostClient,
        name: &str,
        version: Option<u32>,
    ) -> Result<Map, Refusal> {
        if self.param.is_empty() {
            return self.flat();
        }
        let query = version.map(|version| ("version", version.to_string()));
        let path = format!("workflows/{}/schema", encode_segment(name));
        // A key that only executes cannot read the schema, and the request itself reports every other fault.
        let schema: serde_json::Value = client.get_json(&path, query.as_slice()).await.unwrap_or_default();
        self.for_schema(&schema)
    }

    /// Returns the inputs of a request for a workflow with this `schema`, which is null if it is not known.
    fn for_schema(&self, schema: &serde_json::Value) -> Result<Map, Refusal> {
        let mut inputs = read_variables(self.params.as_deref(), &[])?;
        for assignment in &self.param {
            let (name, text) = split_assignment(assignment)?;
            let declared = &schema["properties"][name];
            let value = parse_text(text, declared["type"] == "string");
            match name.rsplit_once('.').filter(|_| declared.is_null()) {
                Some((node, input)) => {
                    let mut of_node =
                        inputs.remove(node).and_then(|old| old.into_map().ok()).unwrap_or_default();
                    of_node.insert(input, value);
                    inputs.insert(node, of_node)
                }
                None => inputs.insert(name, value),
            };
        }
        Ok(inputs)
    }
}

impl LoadedParams<'_> {
    /// Resolves the parameters for `workflow`.
    ///
    /// # Errors
    /// Fails if the file does not contain a map, or if a `--param` has no `=`.
    pub(crate) fn resolve(self, workflow: &Workflow) -> Result<Params, Refusal> {
        let mut values = self.file.map(from_file).transpose()?.unwrap_or_default();
        if pipeline::is_translated(workflow) {
            // The inputs of a pipeline are a namespace of their own, so no name addresses a node.
            for text in self.param {
                let (name, value) = split_assignment(text)?;
                values.insert(name, parse_value(name, value, workflow));
            }
            // Without parameters, the pipeline runs with its `sample_input`.
            return Ok(if values.is_empty() { Params::new() } else { pipeline::params(workflow, values) });
        }
        let params = workflow.params(values);
        let mut flags = Params::new();
        for text in self.param {
            let (name, value) = split_assignment(text)?;
            let value = parse_value(name, value, workflow);
            match split_target(name, workflow) {
                Some((node, name)) => flags.set(node, name, value),
                None => flags.set_everywhere(name, value),
            }
        }
        Ok(params.overridden(workflow.translate_params(&flags).into_owned()))
    }
}

/// Reads values that belong to no workflow. `assignments` override those of `file`.
pub(crate) fn read_variables(file: Option<&Path>, assignments: &[String]) -> Result<Map, Refusal> {
    let mut values = file.map(|path| from_file(read_source(path)?)).transpose()?.unwrap_or_default();
    for assignment in assignments {
        let (name, text) = split_assignment(assignment)?;
        values.insert(name, parse_text(text, false));
    }
    Ok(values)
}

/// Parses `text` as JSON, falling back to plain text. For a declared input of type string, `007` stays text too.
fn parse_value(name: &str, text: &str, workflow: &Workflow) -> Value {
    parse_text(text, workflow.input(name).is_some_and(|input| input.draft.kind == InputType::String))
}

fn parse_text(text: &str, is_text: bool) -> Value {
    if kailash_core::reading::is_code(text) {
        return text.into();
    }

    let parsed = Value::from_json(text).ok().filter(|value| !is_text || value.as_str().is_some());
    parsed.unwrap_or_else(|| text.into())
}

fn split_assignment(text: &str) -> Result<(&str, &str), Refusal> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name, value)),
        _ => {
            let issue = Issue::error("param.form", format!("`--param {text}` is not of the form name=value"));
            Err(Refusal::from_issue(
                issue.hint("use node.name=value for one node, or name=value for every node with that input"),
            ))
        }
    }
}

/// Splits `name` into node and input, using the longest node id that is a prefix of it. If no node matches, the first
/// segment counts as the node, so that the error message names it.
fn split_target<'n>(name: &'n str, workflow: &Workflow) -> Option<(&'n str, &'n str)> {
    let dots = name.match_indices('.').map(|(at, _)| (&name[..at], &name[at + 1..]));
    let mut candidates = dots.filter(|(node, input)| !input.is_empty() && workflow.position(node).is_some());
    candidates.next_back().or_else(|| name.split_once('.'))
}

/// Reads a `--vars` file. An error quotes neither its text nor the parser's message.
fn read_vars(path: &Path) -> Result<Map, Refusal> {
    let source = read_source(path)?;
    let mut issue = Issue::error("var.form", "the file is not a map of values in JSON or YAML");
    match parse_file(&source).map(Value::into_map) {
        Ok(Ok(values)) => return Ok(values),
        Ok(Err(_)) => {}
        Err(error) => issue.place = error.place().map(str::to_owned),
    }
    Err(Refusal::in_file(&source.name, issue.hint("write {name: value}")))
}

pub(crate) fn parse_file(source: &SourceText) -> Result<Value, Error> {
    match source.syntax {
        Syntax::Json => Value::from_json(&source.text),
        Syntax::Yaml => {
            let options = serde_saphyr::options! { strict_booleans: true, with_snippet: false };
            serde_saphyr::from_str_with_options(&keep_digits(&source.text), options).map_err(|error| {
                let place = error.location().map(|at| format!("line {} column {}", at.line(), at.column()));
                let error = Error::invalid("params.syntax", error.to_string());
                place.into_iter().fold(error, Error::at)
            })
        }
    }
}

fn from_file(source: SourceText) -> Result<Map, Refusal> {
    match parse_file(&source).map(Value::into_map) {
        Ok(Ok(map)) => Ok(map),
        Ok(Err(other)) => {
            let message = format!("run parameters must be a map, not {}", other.kind());
            let issue =
                Issue::error("params.shape", message).hint("write {node: {name: value}} or {name: value}");
            Err(Refusal::in_source(source, Issues(vec![issue])))
        }
        Err(error) => Err(Refusal::in_source(source, error.into())),
    }
}
